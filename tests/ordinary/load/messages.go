// Work without streams.
package main

import (
	"encoding/binary"
	"errors"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// arrivals counts the messages of one healthy subscriber.
type arrivals struct{ atomic.Int64 }

// await records how many of the expected messages arrive before a long silence.
func (a *arrivals) await(expected int) {
	count, changed := 0, time.Now()
	for ; count < expected && time.Since(changed) < silence; time.Sleep(20 * time.Millisecond) {
		if now := min(int(a.Load()), expected); now > count {
			count, changed = now, time.Now()
		}
	}
	record(count, nil)
	record(expected-count, errors.New("lost, or the publisher is far behind"))
}

func subscribe(conn *nats.Conn, handle func(data []byte)) {
	subscription := must(conn.Subscribe(job.Name, func(m *nats.Msg) { handle(m.Data) }))
	check(subscription.SetPendingLimits(-1, -1))
}

// steadily sends job.Count messages at job.Rate. Each has the time at which it was due, so its lag
// includes the pauses of the publisher. It gives up when it is far behind.
func steadily(send func(data []byte)) {
	began, data := time.Now(), payload(job.Size+1<<20)
	for i := 0; i < job.Count && time.Since(began) < time.Duration(2*job.Count/job.Rate)*time.Second; i++ {
		due := began.Add(time.Duration(i) * time.Second / time.Duration(job.Rate))
		if early := time.Until(due); early > 0 {
			time.Sleep(early + 5*time.Millisecond)
		}
		message := binary.BigEndian.AppendUint64(nil, uint64(due.UnixNano()))
		send(append(message, data[i*job.Size%(1<<20):][:job.Size-8]...))
	}
}

func (a *arrivals) timed(data []byte) {
	waited(time.Unix(0, int64(binary.BigEndian.Uint64(data))))
	a.Add(1)
}

// feed publishes at the home, for a subscriber at each entry.
func feed() {
	healthy := make([]arrivals, len(job.Entries))
	for i := range healthy {
		subscribe(atWorker(i, entry(i)), healthy[i].timed)
	}
	slowClients(func(conn *nats.Conn) { subscribe(conn, func([]byte) {}) })
	publisher := must(dial(job.Home))
	settle()
	steadily(func(data []byte) { publisher.Publish(job.Name, data) })
	together(len(healthy), func(i int) { healthy[i].await(job.Count) })
}

// burst is a feed at full speed.
func burst() {
	healthy := make([]arrivals, len(job.Entries))
	for i := range healthy {
		subscribe(atWorker(i, entry(i)), func([]byte) { healthy[i].Add(1) })
	}
	publisher, data := must(dial(job.Home)), payload(job.Size+4<<20)
	settle()
	for i := range job.Count {
		publisher.Publish(job.Name, data[i*job.Size%(4<<20):][:job.Size])
	}
	together(len(healthy), func(i int) { healthy[i].await(job.Count) })
}

// service answers job.Count clients, which each ask job.Rate times a second for ten seconds. A slow
// client asks for 40 MB at once, which is within max_pending, and again when it has them.
func service() {
	reply := payload(job.Size)
	must(must(dial(job.Home)).Subscribe(job.Name, func(m *nats.Msg) { m.Respond(reply) }))
	settle()
	slowClients(func(conn *nats.Conn) {
		go func() {
			for ; ; time.Sleep(100 * time.Millisecond) {
				together(40_000_000/job.Size, func(int) { conn.Request(job.Name, nil, 20*time.Second) })
			}
		}()
	})
	together(job.Count, func(i int) {
		conn, ticks := must(dial(entry(i))), time.Tick(time.Second/time.Duration(job.Rate))
		for range 10 * job.Rate {
			<-ticks
			began := time.Now()
			record(1, errorOf(conn.Request(job.Name, nil, 5*time.Second)))
			waited(began)
		}
	})
}
