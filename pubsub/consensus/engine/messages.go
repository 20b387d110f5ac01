package main

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"
)

// Between servers, a message of Raft follows an envelope: the id of the group, a kind, the
// condition of the sender, and the size of the message.
const envelopeSize = 14

const (
	plain = iota
	// On a heartbeat, the leader offers sleep; on its response, the follower has accepted.
	sleeping
	// This append begins at the start of the leader's log.
	earliest
	// Notices are not for Raft, and have only a sender, a receiver and a term. The sender is open,
	// awake, and does not lead.
	noticePresent
	// The server of the sender does not have that replica open.
	noticeAbsent
)

const (
	// Small messages leave in portions of this size.
	portionSize = 64 << 10
	// No log gets this far, and sums of indexes cannot overflow.
	highestNumber = 1 << 62
)

// A server is another host.
type server struct {
	key   uint32
	state byte
	// the ticks by which its messages are late on a busy link; 0 if that is nothing unusual
	delay int
	// Frames from it may have been lost, or its state has changed.
	suspect  bool
	messages []byte
	// the followers with appends, which leave while the caller gives credit for their bytes
	waiting []*follower
	credit  int64
	// the credit down to which small appends still leave
	floor   int64
	sending bool // listed in host.sending
}

func (h *host) server(key uint32) *server {
	s := h.servers[key]
	if s == nil {
		s = &server{key: key, credit: initialCredit}
		h.servers[key] = s
	}
	return s
}

func (h *host) willSend(s *server) {
	if !s.sending {
		s.sending = true
		h.sending = append(h.sending, s)
	}
}

func encode(out []byte, id uint64, kind, condition byte, m *pb.Message) []byte {
	out = append(le.AppendUint64(out, id), kind, condition, 0, 0, 0, 0)
	start := len(out)
	// Raft's messages have no required fields and no strings, so this cannot fail.
	out, _ = proto.MarshalOptions{}.MarshalAppend(out, m)
	le.PutUint32(out[start-4:], uint32(len(out)-start))
	return out
}

func (h *host) post(id uint64, kind, condition byte, m *pb.Message) {
	s := h.server(serverOf(m.GetTo()))
	if s.state != serverReachable {
		return
	}
	h.willSend(s)
	if s.messages = encode(s.messages, id, kind, condition, m); len(s.messages) >= portionSize {
		h.flushMessages(s)
	}
}

func (h *host) flushMessages(s *server) {
	if len(s.messages) > 0 {
		h.emit(record{kind: eventMessages, a: uint64(s.key), data: s.messages})
		s.messages = s.messages[:0]
	}
}

func (g *group) post(kind byte, m *pb.Message) {
	// An earlier replica of this server is a member until it is replaced.
	if serverOf(m.GetTo()) != serverOf(g.self) {
		g.host.post(g.id, kind, g.condition(), m)
	}
}

func (g *group) notice(to uint64) *pb.Message {
	return &pb.Message{From: &g.self, To: &to, Term: new(g.term())}
}

func (g *group) notify(kind byte) {
	for _, f := range g.followers {
		g.post(kind, g.notice(f.id))
	}
}

func (g *group) send(m *pb.Message) {
	if m.GetTo() == g.self {
		// This fails for a leader's own acknowledgement after its removal.
		_ = g.node.Step(m)
		return
	}
	switch m.GetType() {
	case pb.MsgApp, pb.MsgSnap, pb.MsgTimeoutNow:
		if f := g.follower(m.GetTo()); f != nil && g.leadsIn(m.GetTerm()) {
			f.send(m)
		}
		return
	case pb.MsgHeartbeat:
		// Raft names no more than the follower has confirmed, and does not use this field.
		m.Index = new(g.commit())
		if g.drowsy && len(m.Context) == 0 {
			g.post(sleeping, m)
			return
		}
	case pb.MsgHeartbeatResp:
		if g.asleep {
			g.post(sleeping, m)
			return
		}
	case pb.MsgReadIndexResp:
		m.Index = new(g.readIndex(m.GetIndex()))
	case pb.MsgPreVoteResp, pb.MsgVoteResp:
		g.voted(m)
	}
	g.post(plain, m)
}

func (h *host) receiveAll(from uint32, data []byte) {
	for len(data) > 0 {
		end := len(data)
		if end >= envelopeSize {
			end = int(min(uint64(end), envelopeSize+uint64(le.Uint32(data[10:]))))
		}
		if !h.receive(from, data[:end], 0, 0) {
			return
		}
		data = data[end:]
	}
}

// receive takes one message, and tells whether it was well-formed. The caller keeps the bodies of
// its entries, which have this size together, under the number source.
func (h *host) receive(from uint32, data []byte, source, size uint64) bool {
	m, err := decode(from, data, size)
	if err != nil {
		h.refuse(from, err.Error())
		return false
	}
	id, kind, condition := le.Uint64(data), data[8], data[9]
	if g := h.groups[id]; g != nil && g.node != nil && g.self == m.GetTo() {
		g.arrival = &arrival{source: source, entries: m.Entries}
		g.guarded(func() { g.receive(kind, condition, m) })
		g.arrival = nil
	} else if kind != noticeAbsent {
		h.post(id, noticeAbsent, fit, &pb.Message{From: m.To, To: m.From})
	}
	return true
}

func decode(from uint32, data []byte, size uint64) (*pb.Message, error) {
	if len(data) < envelopeSize || uint64(le.Uint32(data[10:])) != uint64(len(data)-envelopeSize) {
		return nil, errors.New("a message has a wrong size")
	}
	m, kind := &pb.Message{}, data[8]
	options := proto.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: 4}
	switch {
	case options.Unmarshal(data[envelopeSize:], m) != nil || kind > noticeAbsent:
		return nil, errors.New("a message is unreadable")
	case serverOf(m.GetFrom()) != from || m.GetFrom() == m.GetTo() || raft.IsLocalMsgTarget(m.GetFrom()):
		return nil, errors.New("a message has a wrong sender")
	case max(m.GetTerm(), m.GetLogTerm(), m.GetIndex(), m.GetCommit(), m.GetRejectHint()) > highestNumber:
		return nil, errors.New("a message has an impossible number")
	case kind < noticePresent && !isWellFormed(m, size):
		return nil, fmt.Errorf("a message of type %v is malformed", m.GetType())
	}
	return m, nil
}

func isWellFormed(m *pb.Message, size uint64) bool {
	// Raft takes a message without a term for a local one.
	if (m.GetTerm() == 0) != (m.GetType() == pb.MsgReadIndex) || m.Snapshot != nil || m.Responses != nil {
		return false
	}
	switch m.GetType() {
	case pb.MsgApp:
		return hasWellFormedEntries(m, size)
	case pb.MsgReadIndex, pb.MsgReadIndexResp:
		return len(m.Entries) == 1 && len(m.Entries[0].Data) == 8
	case pb.MsgHeartbeat, pb.MsgHeartbeatResp:
		return m.Entries == nil && (len(m.Context) == 0 || len(m.Context) == 8)
	case pb.MsgAppResp, pb.MsgVote, pb.MsgVoteResp, pb.MsgPreVote, pb.MsgPreVoteResp, pb.MsgTimeoutNow:
		return m.Entries == nil
	}
	return false
}

func hasWellFormedEntries(m *pb.Message, size uint64) bool {
	index, term, total := m.GetIndex(), m.GetLogTerm(), uint64(0)
	for _, entry := range m.Entries {
		if entry.GetIndex() != index+1 || entry.GetTerm() < term {
			return false
		}
		index, term, total = index+1, entry.GetTerm(), total+bodySize(entry)
		switch entry.GetType() {
		case pb.EntryNormal:
			if len(entry.Data) != 0 && bodySize(entry) == 0 {
				return false
			}
		case pb.EntryConfChangeV2:
			if proto.Unmarshal(entry.Data, &pb.ConfChangeV2{}) != nil {
				return false
			}
		default:
			return false
		}
	}
	// Each group is founded at index 1, in term 1.
	return m.GetIndex() > 0 && m.GetLogTerm() > 0 && term <= m.GetTerm() && total == size
}

func (g *group) receive(kind, condition byte, m *pb.Message) {
	from := m.GetFrom()
	if g.leads {
		if f := g.follower(from); f != nil {
			f.received(kind, condition, m)
		}
	}
	g.notePlanned(m)
	switch {
	case kind == noticeAbsent && from == g.leader:
		g.loseLeader(0)
	case kind == noticePresent && from == g.leader && m.GetTerm() >= g.term():
		// It may have handed over to a replica that campaigns already.
		g.loseLeader(1)
	case kind >= noticePresent:
	case m.GetType() == pb.MsgApp, m.GetType() == pb.MsgHeartbeat, m.GetType() == pb.MsgTimeoutNow:
		g.receiveFromLeader(kind, m)
	case m.GetType() == pb.MsgPreVote, m.GetType() == pb.MsgVote:
		g.receiveCandidate(m)
	case m.GetType() == pb.MsgAppResp && g.leadsIn(m.GetTerm()) && m.GetIndex() > g.last():
		g.host.refuse(serverOf(from), "a follower confirms entries that do not exist")
	case m.GetType() == pb.MsgReadIndexResp && g.contradicts(m.GetIndex(), m.GetTerm()):
		// A leader names an entry of its own term. Its next append ends this replica.
	case m.GetType() == pb.MsgReadIndex:
		// A follower would forward it in the name of the sender, which asks again anyway.
		if g.leads {
			g.wake()
			_ = g.node.Step(m)
		}
	default:
		// Raft refuses the responses of replicas that are no members.
		_ = g.node.Step(m)
	}
}

func (g *group) receiveFromLeader(kind byte, m *pb.Message) {
	if m.GetTerm() < g.term() {
		// Raft tells the sender of the later term.
		_ = g.node.Step(m)
		return
	}
	switch m.GetType() {
	case pb.MsgHeartbeat:
		// A heartbeat names only a commit index that this replica has confirmed.
		if m.GetCommit() > g.last() {
			g.fail(true, fmt.Sprintf("its log ends at %d, but it has confirmed entry %d", g.last(), m.GetCommit()))
			return
		}
		g.noteCommit(m.GetIndex())
	case pb.MsgApp:
		if g.isForked(m) {
			return
		}
		g.noteCommit(m.GetCommit())
		if term, _ := g.store.Term(m.GetIndex()); kind == earliest && m.GetIndex() > g.commit() && term != m.GetLogTerm() {
			g.emit(record{kind: eventBehind})
		}
	case pb.MsgTimeoutNow:
		if g.condition() != fit {
			return
		}
	}
	_ = g.node.Step(m)
	g.hearLeader(kind == sleeping && m.GetType() == pb.MsgHeartbeat && m.GetCommit() == g.last())
}

// received notes what any message tells the leader of a follower.
func (f *follower) received(kind, condition byte, m *pb.Message) {
	g, absent := f.group, kind == noticeAbsent
	changed := absent != f.absent || condition != f.condition
	f.absent, f.condition = absent, condition
	answers := kind < noticePresent && m.GetType() == pb.MsgHeartbeatResp
	confirms := kind == plain && m.GetType() == pb.MsgAppResp
	if changed || confirms && (f.learner || g.lastChange > g.commits[0]) {
		g.emit(record{kind: eventProgress})
	}
	if changed || !absent && (!answers || g.asleep && kind != sleeping) {
		g.wake()
	}
	f.asleep = answers && kind == sleeping && g.drowsy && m.GetTerm() == g.term()
	if absent {
		f.drop()
		g.node.ReportUnreachable(f.id)
	} else if (answers || kind == noticePresent) && m.GetTerm() == g.term() {
		// Each sign of life is an occasion to see whether the follower has caught up.
		if f.progress().State == tracker.StateSnapshot {
			g.node.ReportSnapshot(f.id, raft.SnapshotFailure)
		}
		if !answers {
			_ = g.node.Step(&pb.Message{Type: pb.MsgHeartbeatResp.Enum(), From: m.From, To: m.To, Term: m.Term})
		}
	}
}
