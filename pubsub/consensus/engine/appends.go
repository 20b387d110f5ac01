package main

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Raft cannot count the bytes of bodies, so appends wait here, where they cost a few bytes for
// each entry, until the caller has room for their bodies.
const (
	// what the caller may have to hold for one server, and to read from its log in one turn
	initialCredit = 2 << 20
	// An append has bodies of at most this size, or one body.
	appendSize = 256 << 10
	// what an entry costs beside its body: the caller may have to read each one by itself
	entryCost = 1 << 10
	// When bulk data has taken all credit, followers that wait for little may overdraw it so far.
	little, overdraft = 32 << 10, 512 << 10
)

// bodySize is what the data of a normal entry stands for.
func bodySize(entry *pb.Entry) uint64 {
	if entry.GetType() != pb.EntryNormal || len(entry.Data) != 4 {
		return 0
	}
	return uint64(le.Uint32(entry.Data))
}

// An arrival is a received append.
type arrival struct {
	source  uint64
	entries []*pb.Entry
	offset  uint64
}

// place tells the caller where the body of an entry is: the source in the upper half, and the
// offset in the lower. Entries are stored in their order. An own proposal has the place 0.
func (a *arrival) place(entry *pb.Entry) uint64 {
	if a == nil || a.source == 0 {
		return 0
	}
	for len(a.entries) > 0 && a.entries[0].GetIndex() < entry.GetIndex() {
		a.offset += bodySize(a.entries[0])
		a.entries = a.entries[1:]
	}
	return a.source<<32 | a.offset
}

type queued struct {
	kind    byte
	message *pb.Message
}

// appends are the messages for one follower that must keep their order.
type appends struct {
	queue   []queued
	waiting bool // listed in server.waiting
	// a delayed append without entries, and whether the timer has fired since
	commit *pb.Message
	aged   bool
}

func (f *follower) drop() {
	f.queue, f.commit, f.aged = nil, nil, false
}

func (g *group) dropAppends() {
	for _, f := range g.followers {
		f.drop()
		f.asleep = false
	}
}

func (f *follower) send(m *pb.Message) {
	g := f.group
	switch {
	case f.server.state != serverReachable || f.server.key == serverOf(g.self):
		f.drop()
		g.node.ReportUnreachable(f.id)
	case m.GetType() == pb.MsgTimeoutNow:
		f.enqueue(plain, m)
	case m.GetType() == pb.MsgSnap:
		f.drop()
		start := m.Snapshot.Metadata
		f.enqueue(earliest, &pb.Message{
			Type: pb.MsgApp.Enum(), From: m.From, To: m.To, Term: m.Term, Index: start.Index, LogTerm: start.Term,
		})
	case f.progress().State != tracker.StateReplicate:
		// A probe is repeated with each heartbeat, and may be refused: it carries no bodies.
		f.drop()
		if i := slices.IndexFunc(m.Entries, func(e *pb.Entry) bool { return bodySize(e) > 0 }); i >= 0 {
			m.Entries = m.Entries[:i]
		}
		f.enqueue(plain, m)
	case len(m.Entries) > 0:
		f.enqueue(plain, m)
	case len(f.queue) > 0:
		// Each append leaves with the latest commit index.
	default:
		f.sendCommit(m)
	}
}

func (f *follower) enqueue(kind byte, m *pb.Message) {
	f.queue, f.commit, f.aged = append(f.queue, queued{kind, m}), nil, false
	if !f.waiting {
		f.waiting = true
		f.server.waiting = append(f.server.waiting, f)
		f.group.host.willSend(f.server)
	}
}

// flushAppends serves the followers on a server in turn, as far as its credit goes.
func (h *host) flushAppends(s *server) {
	var blocked []*follower
	for len(s.waiting) > 0 && s.credit > s.floor {
		f := s.waiting[0]
		s.waiting = s.waiting[1:]
		if s.state != serverReachable {
			f.drop()
		}
		switch {
		case len(f.queue) == 0:
			f.waiting = false
		case f.isAheadOfVoters(), s.credit <= 0 && !f.waitsForLittle():
			blocked = append(blocked, f)
		default:
			covered := s.credit > 0
			if f.emitAppend(); covered {
				s.floor = min(s.credit, 0) - overdraft
			}
			s.waiting = append(s.waiting, f)
		}
	}
	if len(blocked) > 0 {
		s.waiting = append(blocked, s.waiting...)
	}
}

func (f *follower) waitsForLittle() bool {
	size := uint64(0)
	for _, each := range f.queue {
		for _, entry := range each.message.Entries {
			if size += bodySize(entry) + entryCost; size > little {
				return false
			}
		}
	}
	return true
}

// isAheadOfVoters holds back what follows a change of members from learners, until some of it is
// committed. Voters that do not know of the change yet may need the vote of a replica that it has
// made a learner, and would not get it if that replica had the longer log.
func (f *follower) isAheadOfVoters() bool {
	g, entries := f.group, f.queue[0].message.Entries
	return f.learner && g.commit() <= g.appliedChange &&
		len(entries) > 0 && entries[len(entries)-1].GetIndex() > g.appliedChange
}

// extendProbe saves a new group a round trip. Its founder enters joint consensus and proposes the
// end of it in one turn, but Raft has made its only probe between the two.
func (f *follower) extendProbe(m *pb.Message) {
	g, count := f.group, uint64(len(m.Entries))
	if count > 0 && m.GetIndex()+count+1 == g.lastChange && g.isJoint() && !f.learner &&
		f.progress().State == tracker.StateProbe {
		if end, err := g.store.Entries(g.lastChange, g.lastChange+1, messageSize); err == nil {
			m.Entries = slices.Concat(m.Entries, end)
		}
	}
}

func (f *follower) emitAppend() {
	g, next := f.group, f.queue[0]
	m, count, size := next.message, 0, uint64(0)
	f.extendProbe(m)
	for count < len(m.Entries) && (count == 0 || size+bodySize(m.Entries[count]) <= appendSize) {
		size += bodySize(m.Entries[count])
		count++
	}
	if count < len(m.Entries) {
		last := m.Entries[count-1]
		f.queue[0].message = &pb.Message{
			Type: m.Type, From: m.From, To: m.To, Term: m.Term,
			Index: last.Index, LogTerm: last.Term, Entries: m.Entries[count:],
		}
		m.Entries = m.Entries[:count]
	} else {
		f.queue[0].message = nil
		f.queue = f.queue[1:]
	}
	if m.GetType() == pb.MsgApp {
		m.Commit = new(g.commit())
	}
	head := encode(make([]byte, 0, 128), g.id, next.kind, fit, m)
	size += uint64(len(head) + count*entryCost)
	f.server.credit -= int64(size)
	g.emit(record{
		kind: eventAppend, a: uint64(f.server.key)<<32 | uint64(count), b: m.GetIndex() + 1, c: size, data: head,
	})
}
