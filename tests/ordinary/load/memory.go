// Work that comes just below the memory budget of a small container.
package main

import (
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
)

func counted(err error) { record(1, err) }

// leave frees the budget for the next row, and lets the servers tell each other.
func leave(stream string) {
	check(atHome().DeleteStream(usual, stream))
	settle()
}

// registry puts job.Count keys into a bucket on disk, and then updates each.
func registry() {
	must(atHome().CreateKeyValue(usual, jetstream.KeyValueConfig{Bucket: job.Name, Replicas: job.Replicas}))
	settle()
	for range 2 {
		load(atEntry(0), job.Count, func(i int) string { return fmt.Sprintf("$KV.%s.device-%012d", job.Name, i) }, counted)
	}
	leave("KV_" + job.Name)
}

// cache sends twice as many messages to a memory stream as that keeps.
func cache() {
	config := streamConfig()
	config.Storage, config.MaxMsgs = jetstream.MemoryStorage, int64(job.Count)
	must(atHome().CreateStream(usual, config))
	settle()
	load(atEntry(0), 2*job.Count, numbered, counted)
	leave(job.Name)
}

// invoices stores job.Count messages with ids, all within the duplicate window.
func invoices() {
	newStream()
	settle()
	load(atEntry(0), job.Count, numbered, counted, func(i int) jetstream.PublishOpt {
		return jetstream.WithMsgID(fmt.Sprintf("invoice-%014d", i))
	})
	leave(job.Name)
}
