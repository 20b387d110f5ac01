package main

// A commit index costs a frame, and each entry that a follower applies alone costs as much as three
// that it applies together. So while entries come in quick succession, the leader sends the index
// only with the next entries, and followers collect what is committed. A timer of the caller ends
// both delays. A group with few entries on a quiet host has neither.

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

const (
	// A group is busy with this many entries in one tick.
	busyEntries = 4
	// So are all groups of a host with this many: then their commit indexes share frames.
	busyHostEntries = 16
	// The milliseconds of the timer. They are doubled while entries keep making it needless.
	shortestLater  = 5
	laterDoublings = 2
	// A follower collects at most these entries and bytes: it applies them within one sync.
	collectedEntries = 4
	collectedBytes   = 32 << 10
)

type delays struct {
	// the entries of this tick, and of the one before
	entries, entriesBefore int
	// the last committed entry that the caller knows of, and the bytes of those after it
	reported, collected uint64
	delaying            bool // listed in host.delaying
	// The last proposal has said that nothing on the followers waits for its commit.
	mayLag bool
}

func (g *group) isBusy() bool {
	return max(g.entries, g.entriesBefore) >= busyEntries ||
		max(g.host.entries, g.host.entriesBefore) >= busyHostEntries
}

func (g *group) delay() {
	if !g.delaying {
		g.delaying = true
		g.host.delaying = append(g.host.delaying, g)
	}
}

// sendCommit takes an append without entries.
func (f *follower) sendCommit(m *pb.Message) {
	if g := f.group; g.isBusy() && m.GetIndex() != g.lastBodiless {
		f.commit = m
		g.delay()
	} else {
		f.enqueue(plain, m)
	}
}

// collect follows the commit of entries.
func (g *group) collect(entries []*pb.Entry) {
	for _, entry := range entries {
		g.collected += bodySize(entry)
	}
	if g.leads || !g.isBusy() || g.reported < max(g.lastBodiless, g.lastRead) ||
		g.applied-g.reported >= collectedEntries || g.collected >= collectedBytes {
		g.report()
	} else {
		g.delay()
	}
}

func (g *group) report() {
	if g.reported < g.applied {
		g.reported, g.collected = g.applied, 0
		g.emit(record{kind: eventCommitted, a: g.applied})
	}
}

func (h *host) startTimer() {
	if len(h.delaying) > 0 && !h.timerRuns {
		h.timerRuns = true
		h.emit(record{kind: eventLater, a: shortestLater << h.timerDoublings})
	}
}

// endDelays sends the commit indexes that have waited for a whole period of the timer.
func (h *host) endDelays() {
	h.timerRuns = false
	h.timerDoublings = min(h.timerDoublings+1, laterDoublings)
	h.delaying = slices.DeleteFunc(h.delaying, func(g *group) bool {
		g.report()
		g.delaying = false
		for _, f := range g.followers {
			if f.commit != nil && g.mayLag && f.progress().Match >= f.commit.GetIndex() {
				// The next entry or heartbeat carries the index. A follower that lacks entries
				// still gets the append, whose refusal shows that they were lost.
				f.commit = nil
			}
			if f.commit != nil && f.aged {
				f.enqueue(plain, f.commit)
				h.timerDoublings = 0
			}
			f.aged = f.commit != nil
			g.delaying = g.delaying || f.aged
		}
		return !g.delaying
	})
}
