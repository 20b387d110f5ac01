package main

// Raft assumes that disks never go back in time. Servers that are restored from snapshots of
// different ages break that: a quorum of older ones commits new entries at indexes that a newer one
// has committed, too. Raft does not compare committed entries, so that replica would confirm entries
// that it has never seen. This file detects such a fork, and changes no rule of Raft: a replica may
// always raise its term, drop a message, or stop.

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

const (
	// Terms are skipped in multiples of this: more elections than a group has between two snapshots.
	termGap = 100
	// A random number of gaps keeps the terms apart if a clock is wrong.
	mostGaps = 16
)

// skipTerms repeats the first campaign after a start in a much later term. Forgotten leaders may have
// used the next ones: their entries would look like the new ones, or win an election against them.
// They may have skipped terms, too, so the term is at least the time at which this server started.
func (g *group) skipTerms() {
	g.restarted = false
	gaps := (max(g.started, g.term())-g.term())/termGap + uint64(1+g.host.random.IntN(mostGaps))
	term := g.term() + termGap*gaps
	// It has the pre-votes already. The campaign adds one to the term.
	check(g.node.Step(&pb.Message{Type: pb.MsgTimeoutNow.Enum(), To: &g.self, Term: new(term - 1)}))
}

// contradicts tells whether this replica has committed an entry of another term at an index.
func (g *group) contradicts(index, term uint64) bool {
	if index > g.commit() {
		return false
	}
	if first, _ := g.store.FirstIndex(); index < first-1 {
		// The entry is compacted, but terms never fall within a log.
		latest, _ := g.store.Term(first - 1)
		return term > latest
	}
	own, _ := g.store.Term(index)
	return term != own
}

// isForked tells whether an append contradicts a committed entry. The replica stops only if the
// leader has committed its own entry, too: otherwise that leader may just be a deposed one.
func (g *group) isForked(m *pb.Message) bool {
	index := m.GetIndex()
	if !g.contradicts(index, m.GetLogTerm()) {
		i := slices.IndexFunc(m.Entries, func(e *pb.Entry) bool { return g.contradicts(e.GetIndex(), e.GetTerm()) })
		if i < 0 {
			return false
		}
		index = m.Entries[i].GetIndex()
	}
	if index <= m.GetCommit() {
		g.emit(record{kind: eventForked})
		g.close(true)
	}
	return true
}
