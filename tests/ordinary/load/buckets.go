// Work with key-value buckets.
package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const keys = 1000

func key(i int) string { return fmt.Sprint(i % keys) }

func newBucket() jetstream.KeyValue {
	js := atHome()
	config := jetstream.KeyValueConfig{Bucket: job.Name, Replicas: job.Replicas, History: 5}
	bucket := must(js.CreateKeyValue(usual, config))
	load(js, keys, func(i int) string { return "$KV." + job.Name + "." + key(i) }, check)
	settle()
	return bucket
}

// burstOf makes job.Count calls at once over four connections, while job.Writers keep putting.
func burstOf(call func(bucket jetstream.KeyValue, i int) error) {
	home, value := newBucket(), payload(job.Size)
	var buckets [4]jetstream.KeyValue
	for i := range buckets {
		buckets[i] = must(atEntry(i).KeyValue(usual, job.Name))
	}
	for writer := range job.Writers {
		go func() {
			for i := writer; ; i += job.Writers {
				home.Put(usual, key(i), value)
				time.Sleep(10 * time.Millisecond)
			}
		}()
	}
	together(job.Count, func(i int) { record(1, call(buckets[i%len(buckets)], i)) })
}

// gets are direct gets.
func gets() {
	burstOf(func(bucket jetstream.KeyValue, i int) error { return errorOf(bucket.Get(usual, key(i))) })
}

// histories each create a consumer, read it, and delete it.
func histories() {
	burstOf(func(bucket jetstream.KeyValue, i int) error { return errorOf(bucket.History(usual, key(i))) })
}

// watches stay open.
func watches() { burstOf(watch) }

func watch(bucket jetstream.KeyValue, i int) error {
	watcher, err := bucket.Watch(usual, key(i))
	if err != nil {
		return err
	}
	select {
	case first := <-watcher.Updates():
		if first != nil {
			return nil
		}
	case <-time.After(silence):
	}
	return errors.New("the watch has no value")
}

// applications start at once, as after a deployment.
func applications() {
	newBucket()
	newStream()
	together(job.Count, func(i int) { record(1, start(i)) })
}

// start connects, reads and watches its settings, declares what it needs, and does a first job.
func start(i int) error {
	conn, err := dial(entry(i))
	if err != nil {
		return fmt.Errorf("connect: %w", err)
	}
	js := streamsOf(conn)
	bucket, err := js.KeyValue(usual, job.Name)
	if err == nil {
		err = errors.Join(errorOf(bucket.Get(usual, key(i))), watch(bucket, i))
	}
	if err != nil {
		return fmt.Errorf("settings: %w", err)
	}
	stream, err := js.CreateOrUpdateStream(usual, streamConfig())
	if err != nil {
		return fmt.Errorf("stream: %w", err)
	}
	config := jetstream.ConsumerConfig{Durable: fmt.Sprint("c", i), FilterSubject: numbered(i)}
	consumer, err := stream.CreateOrUpdateConsumer(usual, config)
	if err != nil {
		return fmt.Errorf("consumer: %w", err)
	}
	if _, err := js.Publish(usual, numbered(i), nil); err != nil {
		return fmt.Errorf("publish: %w", err)
	}
	return takeOne(consumer)
}
