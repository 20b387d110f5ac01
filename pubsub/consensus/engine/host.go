package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// keptBuffer bounds the memory that one large turn leaves behind.
const keptBuffer = 1 << 20

// A host has the groups of one server. Nothing depends on the order of a map, and all randomness
// comes from the seed, so the same commands always give the same events.
type host struct {
	// the ticks without a leader after which a follower seeks another
	election int
	random   *rand.Rand
	events   []byte

	groups   map[uint64]*group // by the id of the group
	handles  map[uint64]*group
	ticking  []*group
	alarmed  []*group // to be woken, some with each tick
	unsynced []*group // those with held messages
	ticked   bool     // in this turn, and no server has become suspect since

	servers map[uint32]*server
	sending []*server
	// see commits.go
	delaying       []*group
	timerRuns      bool
	timerDoublings int
	// the entries of all groups in this tick, and in the one before
	entries, entriesBefore int

	// the number of the last eventSync, and whether another is needed
	syncs    uint64
	mustSync bool
	// The log cannot be written.
	failing bool
	// The disk hangs, or is far slower than those of other servers.
	slow bool
}

func newHost(seed uint64, election int) *host {
	return &host{
		election: max(election, 2*heartbeatTicks),
		random:   rand.New(rand.NewPCG(seed, 0)),
		groups:   map[uint64]*group{},
		handles:  map[uint64]*group{},
		servers:  map[uint32]*server{},
	}
}

func (h *host) run(in []byte) []byte {
	if h.events == nil || cap(h.events) > keptBuffer {
		h.events = make([]byte, 0, 4096)
	}
	h.events = h.events[:0]
	for len(in) > 0 {
		r, rest, ok := cutRecord(in)
		if !ok {
			h.refuse(0, "a command is cut off")
			break
		}
		h.execute(r)
		in = rest
	}
	return h.events
}

func (h *host) execute(r record) {
	// A panic must never cross into C, where it would end the process.
	defer func() {
		if reason := recover(); reason != nil {
			h.refuse(0, fmt.Sprint(reason))
		}
	}()
	switch r.kind {
	case commandOpen:
		h.open(r)
	case commandMessages:
		h.receiveAll(uint32(r.a), r.data)
	case commandAppend:
		h.receive(uint32(r.a), r.data, r.b, r.c)
	case commandSynced:
		h.synced(r.a)
	case commandTick:
		h.tick()
	case commandLater:
		h.endDelays()
	case commandServer:
		h.watch(h.server(uint32(r.a)), r.flag)
	case commandCredit:
		h.server(uint32(r.a)).credit += int64(r.b)
	case commandFailing:
		h.failing = r.flag != 0
		h.alarm(func(g *group) bool { return g.durable })
	case commandSlow:
		h.slow = r.flag != 0
		h.alarm(func(g *group) bool { return g.durable })
	case commandDelay:
		h.server(uint32(r.a)).delay = int(r.b)
	case commandFlush:
		h.flush()
	case commandStatus:
		// This comes between turns, so it must not advance the group.
		if g := h.handles[r.handle]; g != nil && g.node != nil {
			g.status()
		}
	default:
		// A group that has failed still gets the commands that were on their way.
		if g := h.handles[r.handle]; g != nil {
			g.guarded(func() { g.execute(r) })
		}
	}
}

func (h *host) refuse(server uint32, reason string) {
	h.emit(record{kind: eventRefused, a: uint64(server), data: []byte(reason)})
}

// synced sends the messages that have waited for the sync with this number, or an earlier one.
func (h *host) synced(number uint64) {
	groups := h.unsynced
	h.unsynced = nil
	for _, g := range groups {
		g.guarded(func() { g.release(number) })
		if g.unsynced = !g.closed && len(g.held) > 0; g.unsynced {
			h.unsynced = append(h.unsynced, g)
		}
	}
}

// flush ends a turn.
func (h *host) flush() {
	h.sending = slices.DeleteFunc(h.sending, func(s *server) bool {
		h.flushMessages(s)
		h.flushAppends(s)
		s.sending = len(s.waiting) > 0
		return !s.sending
	})
	h.startTimer()
	if h.ticked && len(h.ticking) == 0 && len(h.alarmed) == 0 {
		h.emit(record{kind: eventIdle})
	}
	h.ticked = false
	if h.mustSync {
		h.mustSync = false
		h.syncs++
		h.emit(record{kind: eventSync, a: h.syncs})
	}
}

// guarded runs an action and all that follows from it. A panic stops this group, and no other.
func (g *group) guarded(action func()) {
	if g.closed {
		return
	}
	defer func() {
		if reason := recover(); reason != nil {
			g.fail(false, fmt.Sprint(reason))
		}
	}()
	action()
	if !g.closed && g.node != nil {
		g.settle()
	}
}

// fail stops the group. If the log has lost entries, the id of the replica must not be used again.
func (g *group) fail(lost bool, reason string) {
	g.emit(record{kind: eventFault, flag: bit(lost), data: []byte(reason)})
	g.close(true)
}

func (g *group) close(notify bool) {
	if notify {
		g.notify(noticeAbsent)
	}
	g.closed = true
	g.dropAppends()
	delete(g.host.groups, g.id)
	delete(g.host.handles, g.handle)
}
