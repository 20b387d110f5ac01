package main

import (
	"bytes"
	"io"
	"log"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

const (
	// Raft counts the few bytes that stand for each body: this is about 250 entries.
	messageSize = 4096
	// the appends on their way to one follower; their bytes are bounded for each server
	inflightAppends = 256
)

var silent = &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)}

// storage has the entries of the log without their bodies, also those that are not synced yet.
type storage struct {
	*raft.MemoryStorage
	state   *pb.HardState
	members *pb.ConfState
}

func (s *storage) InitialState() (*pb.HardState, *pb.ConfState, error) {
	return s.state, s.members, nil
}

// Snapshot only names the start of the log: a follower that cannot connect to it fetches a state
// by itself, and is opened anew.
func (s *storage) Snapshot() (*pb.Snapshot, error) {
	first, _ := s.FirstIndex()
	term, err := s.Term(first - 1)
	return snapshot(first-1, term), err
}

func snapshot(index, term uint64) *pb.Snapshot {
	return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: &index, Term: &term}}
}

// held are the messages that wait for the sync with this number.
type held struct {
	number   uint64
	messages []*pb.Message
}

// repeats tells whether a message says the same as the last one.
func (h *held) repeats(m *pb.Message) bool {
	if len(h.messages) == 0 {
		return false
	}
	last := h.messages[len(h.messages)-1]
	return last.GetIndex() == m.GetIndex() && last.GetTo() == m.GetTo() && last.GetTerm() == m.GetTerm() &&
		last.GetType() == m.GetType() && last.GetReject() == m.GetReject()
}

// A group is one replica, from one opening to its end.
type group struct {
	host             *host
	id, self, handle uint64
	node             *raft.RawNode
	store            *storage
	durable, closed  bool
	// The members are unknown, as the state machine does not connect to the log. Such a replica
	// stores entries and votes, but cannot campaign.
	blind bool
	// It was loaded from a disk, and has had no leader since; see forks.go.
	restarted bool
	// when the server started, in milliseconds since 1970
	started uint64
	// the condition that the caller has set
	stated byte

	leader  uint64
	leads   bool
	applied uint64
	// the commit index in the caller's log, and the highest one that a leader has named
	loggedCommit, leaderCommit uint64
	// the last change of members in the log, and the last applied one
	lastChange, appliedChange uint64
	// the last entry without a body: a change of members, or the first entry of a leader
	lastBodiless uint64
	// the last entry that a read waits for
	lastRead uint64

	held     []held
	unsynced bool // listed in host.unsynced
	// the append whose entries are being stored; nil for own proposals
	arrival *arrival

	// The other members, by id. Only a leader uses more of them than the id.
	followers []*follower
	// the first entry of this leader
	termStart uint64
	proposals []*pb.Entry
	// the replica that is to lead next, and whether Raft knows of it
	successor    uint64
	transferring bool

	timers
	delays
}

func (h *host) open(r record) {
	if len(r.data) < 40 {
		h.refuse(0, "a group has no state")
		return
	}
	for _, earlier := range [...]*group{h.groups[r.a], h.handles[r.handle]} {
		if earlier != nil && !earlier.closed {
			earlier.close(false)
		}
	}
	word := func(i int) uint64 { return le.Uint64(r.data[8*i:]) }
	g := &group{host: h, id: r.a, self: r.b, handle: r.handle, durable: r.flag != 0, started: word(4)}
	g.store = &storage{
		MemoryStorage: raft.NewMemoryStorage(),
		state:         &pb.HardState{Term: new(word(0)), Vote: new(word(1)), Commit: new(r.c)},
	}
	h.groups[g.id], h.handles[g.handle] = g, g
	g.guarded(func() { check(g.store.ApplySnapshot(snapshot(word(2), word(3)))) })
}

func (g *group) load(r record) {
	entry := &pb.Entry{Index: &r.a, Term: &r.b, Type: pb.EntryType(r.flag).Enum(), Data: bytes.Clone(r.data)}
	if entry.GetType() == pb.EntryConfChangeV2 {
		// A change is proposed only when the one before it is committed. Without this, a crash
		// between an entry and its commit index could leave a candidate two changes behind.
		g.store.state.Commit = new(max(g.commit(), g.lastChange))
	}
	g.note(entry)
	check(g.store.Append([]*pb.Entry{entry}))
}

func (g *group) start(r record) {
	g.blind, g.stated = r.flag != 0, byte(r.c)
	g.applied, g.reported, g.appliedChange, g.loggedCommit = r.a, r.a, r.a, g.commit()
	g.restarted = g.durable && r.b == 0 && g.term() > 1
	g.setMembers(decodeMembers(r.data))
	node, err := raft.NewRawNode(&raft.Config{
		ID: g.self, Storage: g.store, Applied: g.applied, Logger: silent,
		ElectionTick: g.host.election, HeartbeatTick: heartbeatTicks,
		MaxSizePerMsg: messageSize, MaxInflightMsgs: inflightAppends, MaxCommittedSizePerReady: 1 << 20,
		AsyncStorageWrites: true, PreVote: true, CheckQuorum: true,
		DisableProposalForwarding: true, StepDownOnRemoval: true,
	})
	check(err)
	g.node = node
	if g.durable {
		// What the caller has loaded may not be synced yet.
		g.hold()
	}
	g.begin()
	g.notify(noticePresent)
	if r.b != 0 && g.follower(r.b) == nil {
		g.post(noticePresent, g.notice(r.b))
	}
}

func (g *group) execute(r record) {
	switch {
	case r.kind == commandClose:
		g.close(true)
	case g.node == nil && r.kind == commandLoad:
		g.load(r)
	case g.node == nil && r.kind == commandStart:
		g.start(r)
	case g.node == nil:
		panic("the group is not started")
	case r.kind == commandPropose && g.leadsIn(r.a):
		g.wake()
		g.mayLag = r.flag != 0
		g.proposals = append(g.proposals, &pb.Entry{Data: le.AppendUint32(nil, uint32(r.b))})
	case r.kind == commandChange && g.leadsIn(r.a):
		g.change(r.b, r.data)
	case r.kind == commandHandOver && g.leadsIn(r.a) && g.successor == 0:
		g.wake()
		g.successor, g.handoverTicks = r.b, 0
	case r.kind == commandRead:
		g.wake()
		g.node.ReadIndex(le.AppendUint64(nil, r.a))
	case r.kind == commandCompact && r.a <= g.reported:
		_ = g.store.Compact(r.a) // fails if that is done already
	case r.kind == commandCondition:
		g.stated = r.flag
		g.rouse()
	}
}

func (g *group) term() uint64   { return g.store.state.GetTerm() }
func (g *group) commit() uint64 { return g.store.state.GetCommit() }

func (g *group) last() uint64 {
	last, _ := g.store.LastIndex()
	return last
}

func (g *group) leadsIn(term uint64) bool { return g.leads && g.term() == term }
func (g *group) isFailing() bool          { return g.durable && g.host.failing }
func (g *group) isSlow() bool             { return g.durable && g.host.slow }

func (g *group) condition() byte {
	if g.blind || g.isFailing() {
		return stalled
	}
	if g.isSlow() {
		return max(g.stated, declining)
	}
	return g.stated
}

// settle handles all output of Raft. It follows each input, so between two inputs the storage has
// the whole log and the present state.
func (g *group) settle() {
	for g.node.HasReady() || g.leads && g.advance() {
		ready := g.node.Ready()
		// The state comes first, as the other messages are handled in its light.
		term := g.term()
		var responses []*pb.Message
		for _, m := range ready.Messages {
			if m.GetTo() == raft.LocalAppendThread {
				responses = g.persist(m)
			}
		}
		if ready.SoftState != nil || term != g.term() {
			g.changeRole()
		}
		for _, m := range ready.Messages {
			if m.GetTo() == raft.LocalApplyThread {
				g.apply(m)
			} else if m.GetTo() != raft.LocalAppendThread {
				g.send(m)
			}
		}
		for _, m := range responses {
			g.send(m)
		}
		for _, read := range ready.ReadStates {
			g.lastRead = max(g.lastRead, g.readIndex(read.Index))
			g.report()
			g.emit(record{kind: eventRead, a: le.Uint64(read.RequestCtx), b: g.readIndex(read.Index)})
		}
		if g.restarted && g.node.BasicStatus().RaftState == raft.StateCandidate && !g.node.HasReady() {
			g.skipTerms()
		}
	}
}

// readIndex corrects the answer of a sole voter, which Raft gives before its first commit, and
// thus from a commit index that a restart may have set back.
func (g *group) readIndex(index uint64) uint64 {
	return max(index, g.termStart)
}

func (g *group) changeRole() {
	g.report()
	status := g.node.BasicStatus()
	led, before := g.leads, g.leader
	g.leader, g.leads = status.Lead, status.RaftState == raft.StateLeader
	g.proposals, g.successor, g.transferring, g.termStart = nil, 0, false, 0
	g.restarted = g.restarted && g.leader == 0
	g.dropAppends()
	if g.leads {
		g.termStart = g.last()
	} else if led {
		g.notify(noticePresent)
	}
	g.roleChanged(before, status.RaftState)
	g.emit(record{kind: eventRole, a: g.leader, b: g.term()})
}

// advance makes the leader's next step, and tells whether there was one. Nothing is proposed
// behind a change of members until it is complete: a replica on its way out could get the longest
// log, and block all elections (etcd issue 12359).
func (g *group) advance() bool {
	changing := g.applied < max(g.lastChange, g.termStart)
	switch {
	case g.transferring:
		return false
	case g.successor != 0 && (g.isFailing() || g.isSlow() || g.applied == g.last() && !g.isJoint()):
		g.transferring = true
		g.node.TransferLeader(g.successor)
	case changing || g.isFailing():
		return false
	case g.isJoint():
		check(g.node.ProposeConfChange(&pb.ConfChangeV2{}))
	case g.successor == 0 && len(g.proposals) > 0:
		check(g.node.Step(&pb.Message{Type: pb.MsgProp.Enum(), From: &g.self, Entries: g.proposals}))
		g.proposals = nil
	default:
		return false
	}
	return g.node.HasReady()
}

func (g *group) note(entry *pb.Entry) {
	index := entry.GetIndex()
	// An entry replaces all later ones.
	g.lastChange, g.lastBodiless = min(g.lastChange, index), min(g.lastBodiless, index)
	if entry.GetType() == pb.EntryConfChangeV2 {
		g.lastChange = index
	}
	if bodySize(entry) == 0 {
		g.lastBodiless = index
	}
}

// persist passes entries and state to the caller's log, and returns the responses that need not
// wait for a sync.
func (g *group) persist(m *pb.Message) []*pb.Message {
	check(g.store.Append(m.Entries))
	g.entries += len(m.Entries)
	g.host.entries += len(m.Entries)
	for _, entry := range m.Entries {
		g.note(entry)
		g.emit(record{
			kind: eventEntry, flag: byte(entry.GetType()), data: entry.Data,
			a: entry.GetIndex(), b: entry.GetTerm(), c: g.arrival.place(entry),
		})
	}
	voted := m.Term != nil && (m.GetTerm() != g.term() || m.GetVote() != g.store.state.GetVote())
	if m.Term != nil {
		g.store.state = &pb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	}
	// The commit index can wait for the next tick, unless it decides who the members are.
	if voted || g.loggedCommit < min(g.lastChange, g.commit()) {
		g.logState()
	}
	if g.durable && (voted || len(m.Entries) > 0) {
		g.hold()
	}
	if len(g.held) == 0 {
		return m.Responses
	}
	last := &g.held[len(g.held)-1]
	for _, response := range m.Responses {
		// Answers must not pile up behind a disk that stays full, or hangs.
		if !g.isFailing() && !last.repeats(response) || response.GetTo() == g.self {
			last.messages = append(last.messages, response)
		}
	}
	return nil
}

func (g *group) logState() {
	g.loggedCommit = g.commit()
	g.emit(record{kind: eventState, a: g.term(), b: g.store.state.GetVote(), c: g.commit()})
}

// hold makes all further responses wait for the next sync.
func (g *group) hold() {
	h := g.host
	h.mustSync = true
	if len(g.held) == 0 || g.held[len(g.held)-1].number <= h.syncs {
		g.held = append(g.held, held{number: h.syncs + 1})
	}
	if !g.unsynced {
		g.unsynced = true
		h.unsynced = append(h.unsynced, g)
	}
}

func (g *group) release(number uint64) {
	for len(g.held) > 0 && g.held[0].number <= number {
		messages := g.held[0].messages
		g.held[0].messages = nil
		g.held = g.held[1:]
		for _, m := range messages {
			g.send(m)
		}
	}
}

// apply reports committed entries. The caller's state machine follows at its own pace.
func (g *group) apply(m *pb.Message) {
	for _, entry := range m.Entries {
		g.applied = entry.GetIndex()
		if entry.GetType() == pb.EntryConfChangeV2 && !g.blind {
			g.applyChange(entry)
		}
	}
	if g.leads {
		g.noteCommit(g.commit())
	}
	g.collect(m.Entries)
	for _, response := range m.Responses {
		check(g.node.Step(response))
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
