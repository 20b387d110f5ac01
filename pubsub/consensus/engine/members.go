package main

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"
)

// A follower is another member of a group.
type follower struct {
	group   *group
	id      uint64
	server  *server
	learner bool
	// what its server has last said of it
	absent, asleep bool
	condition      byte

	appends
}

func serverOf(replica uint64) uint32 {
	return uint32(replica >> 32)
}

// Members are four counts of 16 bits, and the ids of these four lists; members.py reads them, and
// state machines store them.
func memberLists(members *pb.ConfState) [4]*[]uint64 {
	return [...]*[]uint64{&members.Voters, &members.VotersOutgoing, &members.Learners, &members.LearnersNext}
}

func encodeMembers(members *pb.ConfState) (out []byte) {
	for _, list := range memberLists(members) {
		out = le.AppendUint16(out, uint16(len(*list)))
	}
	for _, list := range memberLists(members) {
		for _, id := range slices.Sorted(slices.Values(*list)) {
			out = le.AppendUint64(out, id)
		}
	}
	return out
}

func decodeMembers(data []byte) *pb.ConfState {
	members := &pb.ConfState{AutoLeave: new(false)}
	if len(data) > 0 {
		ids := data[8:]
		for i, list := range memberLists(members) {
			for range le.Uint16(data[2*i:]) {
				*list, ids = append(*list, le.Uint64(ids)), ids[8:]
			}
		}
	}
	return members
}

func (g *group) isJoint() bool {
	return len(g.store.members.VotersOutgoing) > 0
}

func (g *group) follower(id uint64) *follower {
	for _, f := range g.followers {
		if f.id == id {
			return f
		}
	}
	return nil
}

func (g *group) setMembers(members *pb.ConfState) {
	ids := slices.Concat(members.Voters, members.VotersOutgoing, members.Learners)
	slices.Sort(ids)
	var followers []*follower
	for _, id := range slices.Compact(ids) {
		if id == g.self {
			continue
		}
		f := g.follower(id)
		if f == nil {
			f = &follower{group: g, id: id, server: g.host.server(serverOf(id))}
		}
		f.learner = slices.Contains(members.Learners, id)
		followers = append(followers, f)
	}
	for _, f := range g.followers {
		if !slices.Contains(followers, f) {
			f.drop()
		}
	}
	g.store.members, g.followers = members, followers
}

// change proposes pairs of a kind and an id, which the caller has derived from the members at its
// applied index. It repeats what is ignored here.
func (g *group) change(applied uint64, data []byte) {
	if applied < max(g.lastChange, g.termStart) || g.isJoint() || g.successor != 0 || g.isFailing() {
		return
	}
	change := &pb.ConfChangeV2{}
	for ; len(data) > 0; data = data[9:] {
		kind, id := pb.ConfChangeType(data[0]), le.Uint64(data[1:])
		change.Changes = append(change.Changes, &pb.ConfChangeSingle{Type: &kind, NodeId: &id})
		if len(change.Changes) > 1 || kind == pb.ConfChangeAddNode || slices.Contains(g.store.members.Voters, id) {
			// Raft's own attempt to leave the joint state is lost during a transfer: see advance.
			change.Transition = pb.ConfChangeTransitionJointExplicit.Enum()
		}
	}
	g.wake()
	check(g.node.ProposeConfChange(change))
}

func (g *group) applyChange(entry *pb.Entry) {
	change := &pb.ConfChangeV2{}
	check(proto.Unmarshal(entry.Data, change))
	g.setMembers(g.node.ApplyConfChange(change))
	g.appliedChange = entry.GetIndex()
	g.emit(record{kind: eventMembers, a: entry.GetIndex(), data: encodeMembers(g.store.members)})
}

// progress is what the leader knows of a follower's log.
func (f *follower) progress() (found tracker.Progress) {
	f.group.node.WithProgress(func(id uint64, _ raft.ProgressType, progress tracker.Progress) {
		if id == f.id {
			found = progress
		}
	})
	return found
}

func (f *follower) isReachable() bool {
	return !f.absent && f.server.state == serverReachable
}

func (g *group) status() {
	var data []byte
	if g.leads {
		for _, f := range g.followers {
			progress := f.progress()
			active := f.isReachable() && progress.State == tracker.StateReplicate
			recent := f.isReachable() && progress.Match >= max(g.commits[0], 1)
			data = le.AppendUint64(le.AppendUint64(data, f.id), progress.Match)
			data = append(data, bit(active), bit(recent), bit(progress.Match >= g.lastChange), bit(f.absent), f.condition)
		}
	}
	g.emit(record{kind: eventStatus, a: g.commits[0], data: data})
}
