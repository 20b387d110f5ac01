package main

import (
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// patiently repeats a call while servers that have just started find each other.
func patiently(call func() error) {
	for began := time.Now(); ; time.Sleep(200 * time.Millisecond) {
		if err := call(); err == nil || time.Since(began) > time.Minute {
			check(err)
			return
		}
	}
}

// bystander calls a service, stores a message and looks at its stream, each ten times a second.
// It prints a line when all three work, and goes on until its input ends.
func bystander() {
	home, js := atHome(), atEntry(0)
	name := "bystander-" + job.Name
	must(home.Conn().Subscribe(name+".echo", func(m *nats.Msg) { m.Respond(nil) }))
	config := jetstream.StreamConfig{Name: name, Subjects: []string{name + ".log"}, Replicas: job.Replicas}
	patiently(func() error { return errorOf(home.CreateStream(usual, config)) })
	calls := []func() error{
		func() error { return errorOf(js.Conn().Request(name+".echo", nil, 5*time.Second)) },
		func() error { return errorOf(js.Publish(usual, name+".log", nil)) },
		func() error { return errorOf(js.Stream(usual, name)) },
	}
	for _, call := range calls {
		patiently(call)
	}
	fmt.Println("ready")
	var isOver atomic.Bool
	go func() {
		io.Copy(io.Discard, os.Stdin)
		isOver.Store(true)
	}()
	together(len(calls), func(i int) {
		for ; !isOver.Load(); time.Sleep(100 * time.Millisecond) {
			began := time.Now()
			record(1, calls[i]())
			waited(began)
		}
	})
}
