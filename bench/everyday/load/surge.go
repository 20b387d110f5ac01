package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var factor = flag.Float64("surge", 0, "offer this multiple of the capacity, without waiting for answers")

const (
	callTimeout   = 5 * time.Second // the default of the client libraries
	maxRate       = 16000           // calls per second that one core can generate
	bystanderRate = 20
	// The phases, in steps. A step is a second if the surge takes 15.
	capacitySteps, surgeSteps, goodputSteps, recoverySteps = 2, 15, 5, 45
)

// A call differs from the operation of a row: it has a deadline, and overlaps with itself.
type call func(limited context.Context, n int) error

type surgeRow func(i int, js jetstream.JetStream) call

func errorOf[T any](_ T, err error) error { return err }

func enqueue(_ int, js jetstream.JetStream) call {
	durable(stream(js, "S", jetstream.WorkQueuePolicy))
	return func(c context.Context, n int) error {
		return errorOf(js.Publish(c, fmt.Sprint("S.", n%1000), payload, jetstream.WithMsgID(fmt.Sprint(n))))
	}
}

// reading gives each client a key, which it reads with a method of the bucket.
func reading[T any](read func(jetstream.KeyValue, context.Context, string) (T, error)) surgeRow {
	return func(i int, js jetstream.JetStream) call {
		kv, key := bucket(js), fmt.Sprint(i)
		retry(func(c context.Context) (uint64, error) { return kv.Put(c, key, payload) })
		return func(c context.Context, _ int) error { return errorOf(read(kv, c, key)) }
	}
}

var surges = map[string]surgeRow{
	"publish": enqueue,
	"jobs": func(i int, js jetstream.JetStream) call {
		consumer := durable(stream(js, "S", jetstream.WorkQueuePolicy))
		must(consumer.Consume(func(m jetstream.Msg) { m.Ack() }, jetstream.PullMaxMessages(1)))
		return enqueue(i, js)
	},
	"kv-lock": func(_ int, js jetstream.JetStream) call {
		kv := bucket(js)
		return func(c context.Context, n int) error {
			revision, err := kv.Create(c, fmt.Sprint(n), payload[:min(8, len(payload))])
			if err != nil {
				return err
			}
			return kv.Purge(c, fmt.Sprint(n), jetstream.LastRevision(revision))
		}
	},
	"kv-history": reading(func(kv jetstream.KeyValue, c context.Context, key string) (any, error) {
		return kv.History(c, key)
	}),
	"info": func(_ int, js jetstream.JetStream) call {
		durable(stream(js, "S", jetstream.WorkQueuePolicy))
		return func(c context.Context, _ int) error { return errorOf(js.Consumer(c, "S", "w")) }
	},
	"declare": func(_ int, js jetstream.JetStream) call {
		declared := config{Name: "S", Subjects: []string{"S.>"}, Replicas: *replicas, Retention: jetstream.WorkQueuePolicy}
		durable(configured(js, declared))
		return func(c context.Context, _ int) error {
			if _, err := js.CreateOrUpdateStream(c, declared); err != nil {
				return err
			}
			return errorOf(js.CreateOrUpdateConsumer(c, "S", jetstream.ConsumerConfig{Durable: "w"}))
		}
	},
}

// An account is the clients of one user, which take turns.
type account struct {
	calls            []call
	begun, succeeded atomic.Int64
}

func (a *account) call() {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if n := int(a.begun.Add(1)); a.calls[n%len(a.calls)](limited, n) == nil {
		a.succeeded.Add(1)
	}
}

// rates returns the calls per second that begin, and that succeed, during a phase.
func (a *account) rates(phase func(start time.Time)) (offered, good float64) {
	start, begun, succeeded := time.Now(), a.begun.Load(), a.succeeded.Load()
	phase(start)
	elapsed := time.Since(start).Seconds()
	return float64(a.begun.Load()-begun) / elapsed, float64(a.succeeded.Load()-succeeded) / elapsed
}

// saturate keeps one call in flight for each client.
func (a *account) saturate(length time.Duration) (offered, good float64) {
	return a.rates(func(start time.Time) {
		var group sync.WaitGroup
		for range a.calls {
			group.Go(func() {
				for a.call(); time.Since(start) < length; {
					a.call()
				}
			})
		}
		group.Wait()
	})
}

// offer begins calls at a fixed rate.
func (a *account) offer(rate float64, length time.Duration) (offered, good float64) {
	return a.rates(func(start time.Time) {
		for sent := 0.0; time.Since(start) < length; time.Sleep(2 * time.Millisecond) {
			for due := rate * time.Since(start).Seconds(); sent < due; sent++ {
				go a.call()
			}
		}
	})
}

// observe makes a few calls until it is stopped, and returns their milliseconds in ascending order.
func (a *account) observe(stop <-chan struct{}) (times []float64) {
	var group sync.WaitGroup
	var lock sync.Mutex
	for ticks := time.Tick(time.Second / bystanderRate); ; {
		group.Go(func() {
			start := time.Now()
			a.call()
			lock.Lock()
			defer lock.Unlock()
			times = append(times, time.Since(start).Seconds()*1000)
		})
		select {
		case <-ticks:
		case <-stop:
			group.Wait()
			slices.Sort(times)
			return
		}
	}
}

// surge overloads the account "crowd" beside the account "bystander", and prints one line of JSON.
func surge(prepare surgeRow, servers []string, options []nats.Option) {
	var crowd, bystander account
	var disconnects atomic.Int64
	connect := func(user string, i int) jetstream.JetStream {
		own := append(slices.Clone(options), nats.UserInfo(user, user),
			nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}),
			nats.DisconnectErrHandler(func(*nats.Conn, error) { disconnects.Add(1) }))
		return must(jetstream.New(retry(func(context.Context) (*nats.Conn, error) { return nats.Connect(servers[i%len(servers)], own...) })))
	}
	for i := range *clients {
		crowd.calls = append(crowd.calls, prepare(i, connect("crowd", i)))
	}
	for i := range servers {
		for _, light := range []surgeRow{enqueue, reading(jetstream.KeyValue.Get), surges["info"]} {
			bystander.calls = append(bystander.calls, light(i, connect("bystander", i)))
		}
	}

	step := time.Duration(*seconds * float64(time.Second) / surgeSteps)
	_, capacity := crowd.saturate(capacitySteps * step)
	if capacity == 0 {
		log.Fatal("no call succeeded")
	}
	var offered, good float64
	var recovery time.Duration
	done := make(chan struct{})
	go func() {
		defer close(done)
		high, low := min(*factor*capacity, maxRate), min(capacity/4, maxRate)
		crowd.offer(high, (surgeSteps-goodputSteps)*step)
		offered, good = crowd.offer(high, goodputSteps*step)
		for ; recovery < recoverySteps*step; recovery += step {
			if _, served := crowd.offer(low, step); served >= 0.9*low {
				return
			}
		}
	}()
	times := bystander.observe(done)
	json.NewEncoder(os.Stdout).Encode(map[string]any{
		"capacity": capacity, "offered": offered, "served": good, "goodput": good / max(1, min(capacity, offered)), "recovery": recovery.Seconds(),
		"harmed": bystander.begun.Load() - bystander.succeeded.Load(), "p99": times[len(times)*99/100], "disconnects": disconnects.Load(),
	})
}
