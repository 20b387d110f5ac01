package main

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// watch reads a bucket in each way, and publishes each value on seen.BUCKET, until it is killed.
func watch(url string) {
	nc, ctx := must(nats.Connect(url)), context.Background()
	legacy, js := must(nc.JetStream()), must(jetstream.New(nc))
	must(legacy.Subscribe("$KV.go-push.>", func(m *nats.Msg) { nc.Publish("seen.go-push", m.Data) },
		nats.OrderedConsumer(), nats.IdleHeartbeat(time.Second)))
	ordered := must(js.OrderedConsumer(ctx, "KV_go-pull", jetstream.OrderedConsumerConfig{}))
	must(ordered.Consume(func(m jetstream.Msg) { nc.Publish("seen.go-pull", m.Data()) }, jetstream.PullExpiry(2*time.Second)))
	go func() {
		for entry := range must(must(legacy.KeyValue("go-legacy")).WatchAll()).Updates() {
			if entry != nil {
				nc.Publish("seen.go-legacy", entry.Value())
			}
		}
	}()
	for entry := range must(must(js.KeyValue(ctx, "go-watch")).WatchAll(ctx)).Updates() {
		if entry != nil {
			nc.Publish("seen.go-watch", entry.Value())
		}
	}
	time.Sleep(time.Hour)
}
