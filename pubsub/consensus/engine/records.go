package main

import "encoding/binary"

// Commands and events are records. library.py says what the fields of each kind mean.
type record struct {
	kind, flag byte
	handle     uint64
	a, b, c    uint64
	data       []byte
}

const headSize = 38

const (
	commandOpen = iota + 1
	commandLoad
	commandStart
	commandClose
	commandPropose
	commandChange
	commandHandOver
	commandRead
	commandCompact
	commandCondition
	commandStatus
	commandMessages
	commandAppend
	commandSynced
	commandTick
	commandLater
	commandServer
	commandCredit
	commandFailing
	commandFlush
	commandDelay
	commandSlow
)

const (
	eventEntry = iota + 1
	eventCommitted
	eventAppend
	eventMessages
	eventSync
	eventLater
	eventState
	eventRole
	eventMembers
	eventRead
	eventProgress
	eventBehind
	eventStatus
	eventFault
	eventRefused
	eventIdle
	eventForked
)

// The flag of commandServer.
const (
	serverReachable = iota
	serverSilent
	serverClosed
)

// The conditions of a replica.
const (
	fit = iota
	// It should not lead.
	declining
	// It applies no entries, either.
	stalled
)

var le = binary.LittleEndian

// cutRecord splits off the first record. Its data still belongs to the caller of the library.
func cutRecord(in []byte) (r record, rest []byte, ok bool) {
	if len(in) < headSize || uint64(le.Uint32(in[2:])) > uint64(len(in)-headSize) {
		return r, nil, false
	}
	end := headSize + int(le.Uint32(in[2:]))
	return record{
		kind: in[0], flag: in[1], handle: le.Uint64(in[6:]),
		a: le.Uint64(in[14:]), b: le.Uint64(in[22:]), c: le.Uint64(in[30:]),
		data: in[headSize:end:end],
	}, in[end:], true
}

func (h *host) emit(r record) {
	h.events = le.AppendUint32(append(h.events, r.kind, r.flag), uint32(len(r.data)))
	for _, word := range [...]uint64{r.handle, r.a, r.b, r.c} {
		h.events = le.AppendUint64(h.events, word)
	}
	h.events = append(h.events, r.data...)
}

func (g *group) emit(r record) {
	r.handle = g.handle
	g.host.emit(r)
}

func bit(set bool) byte {
	if set {
		return 1
	}
	return 0
}
