package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"math/rand"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A row prepares client i, and returns its operation, which gets a running number.
type row func(i int, js jetstream.JetStream) func(n int) error

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// retry waits for a cluster that has just started.
func retry[T any](call func(context.Context) (T, error)) T {
	for tries := 0; ; tries++ {
		limited, cancel := context.WithTimeout(ctx, 3*time.Second)
		value, err := call(limited)
		cancel()
		if err == nil || tries == 40 {
			return must(value, err)
		}
		time.Sleep(250 * time.Millisecond)
	}
}

func stream(js jetstream.JetStream, name string, retention jetstream.RetentionPolicy) jetstream.Stream {
	config := jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}, Replicas: *replicas, Retention: retention}
	return retry(func(c context.Context) (jetstream.Stream, error) { return js.CreateStream(c, config) })
}

func durable(s jetstream.Stream) jetstream.Consumer {
	config := jetstream.ConsumerConfig{Durable: "w"}
	must(0, json.Unmarshal([]byte(*metadata), &config.Metadata))
	return retry(func(c context.Context) (jetstream.Consumer, error) {
		return s.CreateOrUpdateConsumer(c, config)
	})
}

func bucket(js jetstream.JetStream) jetstream.KeyValue {
	return retry(func(c context.Context) (jetstream.KeyValue, error) {
		return js.CreateKeyValue(c, jetstream.KeyValueConfig{Bucket: "B", Replicas: *replicas})
	})
}

// publish sends what a traced application sends: an id, a trace header, and a subject for each customer.
func publish(js jetstream.JetStream, name string, i, n int) error {
	message := &nats.Msg{Subject: fmt.Sprintf("%s.%d", name, rand.Intn(*keys)), Data: payload,
		Header: nats.Header{"traceparent": {fmt.Sprintf("00-%032x-%016x-01", n+1, i+1)}}}
	_, err := js.PublishMsg(ctx, message, jetstream.WithMsgID(fmt.Sprint(i, "-", n)))
	return err
}

func same(got, want []byte) error {
	if !bytes.Equal(got, want) {
		return errors.New("wrong payload")
	}
	return nil
}

func receive[T any](from <-chan T) (value T, err error) {
	select {
	case value = <-from:
	case <-time.After(10 * time.Second):
		err = errors.New("nothing was delivered")
	}
	return
}

// job publishes to a shared work queue, fetches one job, and has its acknowledgement confirmed.
func job(naks int) row {
	return func(i int, js jetstream.JetStream) func(int) error {
		consumer := durable(stream(js, "S", jetstream.WorkQueuePolicy))
		return func(n int) error {
			if err := publish(js, "S", i, n); err != nil {
				return err
			}
			for left := naks; ; left-- {
				message, err := consumer.Next(jetstream.FetchMaxWait(5 * time.Second))
				if err != nil {
					return err
				}
				if left == 0 {
					return errors.Join(same(message.Data(), payload), message.DoubleAck(ctx))
				}
				message.Nak()
			}
		}
	}
}

var rows = map[string]row{
	"request": func(i int, js jetstream.JetStream) func(int) error {
		must(js.Conn().QueueSubscribe("echo", "q", func(m *nats.Msg) { m.Respond(m.Data) }))
		return func(int) error {
			answer, err := js.Conn().Request("echo", payload, 5*time.Second)
			if err != nil {
				return err
			}
			return same(answer.Data, payload)
		}
	},
	"publish": func(i int, js jetstream.JetStream) func(int) error {
		stream(js, "S", jetstream.LimitsPolicy)
		return func(n int) error { return publish(js, "S", i, n) }
	},
	"publish-streams": func(i int, js jetstream.JetStream) func(int) error {
		name := fmt.Sprint("S", i)
		stream(js, name, jetstream.LimitsPolicy)
		return func(n int) error { return publish(js, name, i, n) }
	},
	"events": func(i int, js jetstream.JetStream) func(int) error {
		name, seen := fmt.Sprint("S", i), make(chan []byte, 64)
		must(durable(stream(js, name, jetstream.LimitsPolicy)).Consume(func(m jetstream.Msg) { m.Ack(); seen <- m.Data() }))
		return func(n int) error {
			if err := publish(js, name, i, n); err != nil {
				return err
			}
			data, err := receive(seen)
			return errors.Join(err, same(data, payload))
		}
	},
	"jobs":         job(0),
	"jobs-retried": job(1),
	"kv-get": func(i int, js jetstream.JetStream) func(int) error {
		kv := bucket(js)
		for n := range 10 {
			must(kv.Put(ctx, fmt.Sprint(i, ".", n), payload))
		}
		return func(n int) error {
			entry, err := kv.Get(ctx, fmt.Sprint(i, ".", n%10))
			if err != nil {
				return err
			}
			return same(entry.Value(), payload)
		}
	},
	"kv-update": func(i int, js jetstream.JetStream) func(int) error {
		kv, key := bucket(js), fmt.Sprint(i)
		revision := must(kv.Put(ctx, key, payload))
		return func(int) (err error) { revision, err = kv.Update(ctx, key, payload, revision); return }
	},
	"kv-watched": func(i int, js jetstream.JetStream) func(int) error {
		kv, key, seen := bucket(js), fmt.Sprint(i), make(chan []byte, 64)
		watcher := must(kv.WatchAll(ctx, jetstream.UpdatesOnly()))
		go func() {
			for entry := range watcher.Updates() {
				if entry != nil && entry.Key() == key {
					seen <- entry.Value()
				}
			}
		}()
		return func(int) error {
			if _, err := kv.Put(ctx, key, payload); err != nil {
				return err
			}
			data, err := receive(seen)
			return errors.Join(err, same(data, payload))
		}
	},
	"kv-history": func(i int, js jetstream.JetStream) func(int) error {
		kv, key := bucket(js), fmt.Sprint(i)
		must(kv.Put(ctx, key, payload))
		return func(int) error {
			entries, err := kv.History(ctx, key)
			if err != nil {
				return err
			}
			return same(entries[0].Value(), payload)
		}
	},
	"consumer-info": func(i int, js jetstream.JetStream) func(int) error {
		consumer := durable(stream(js, "S", jetstream.LimitsPolicy))
		return func(int) error { _, err := consumer.Info(ctx); return err }
	},
	"objects": func(i int, js jetstream.JetStream) func(int) error {
		store := retry(func(c context.Context) (jetstream.ObjectStore, error) {
			return js.CreateObjectStore(c, jetstream.ObjectStoreConfig{Bucket: "O", Replicas: *replicas})
		})
		object := bytes.Repeat(payload, 1<<20/len(payload))
		return func(int) error {
			if _, err := store.PutBytes(ctx, fmt.Sprint(i), object); err != nil {
				return err
			}
			got, err := store.GetBytes(ctx, fmt.Sprint(i))
			return errors.Join(err, same(got, object))
		}
	},
}
