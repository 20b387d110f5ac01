// The engine is etcd's Raft as a C library: all groups of one server behind one function, with
// commands in and events out. It has no sockets, files or timers, and never sees the body of an
// entry. pubsub/consensus/library.py is the other side.
package main

// #include <stddef.h>
// #include <stdint.h>
import "C"

import (
	"runtime"
	"runtime/cgo"
	"unsafe"
)

// version changes with every change of a command, an event or a function; library.py has the same.
const version = 6

// An instance keeps the events of the last call in place, where the caller reads them.
type instance struct {
	host   *host
	pinner runtime.Pinner
}

//export raft_version
func raft_version() C.size_t {
	return version
}

//export raft_new
func raft_new(seed C.uint64_t, election C.size_t) C.uintptr_t {
	return C.uintptr_t(cgo.NewHandle(&instance{host: newHost(uint64(seed), int(election))}))
}

//export raft_free
func raft_free(handle C.uintptr_t) {
	cgo.Handle(handle).Value().(*instance).pinner.Unpin()
	cgo.Handle(handle).Delete()
}

// raft_call returns the size of the events, which stay at *events until the next call.
//
//export raft_call
func raft_call(handle C.uintptr_t, commands *C.char, size C.size_t, events *C.uintptr_t) C.size_t {
	own := cgo.Handle(handle).Value().(*instance)
	own.pinner.Unpin()
	out := own.host.run(unsafe.Slice((*byte)(unsafe.Pointer(commands)), size))
	own.pinner.Pin(unsafe.SliceData(out))
	*events = C.uintptr_t(uintptr(unsafe.Pointer(unsafe.SliceData(out))))
	return C.size_t(len(out))
}

func main() {}
