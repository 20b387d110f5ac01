package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// turns creates a consumer of JOBS with some metadata, and prints the subjects of its first jobs.
func turns(url, metadata string, count int) {
	ctx, cancel := context.WithTimeout(context.Background(), 6*patience)
	defer cancel()
	js := must(jetstream.New(must(nats.Connect(url))))
	config := jetstream.ConsumerConfig{Durable: "go"}
	must(0, json.Unmarshal([]byte(metadata), &config.Metadata))
	consumer := must(js.CreateConsumer(ctx, "JOBS", config))
	for job := range must(consumer.Fetch(count)).Messages() {
		must(0, job.DoubleAck(ctx))
		fmt.Println(job.Subject())
	}
	require(must(consumer.Info(ctx)).NumAckPending == 0, "jobs are unacknowledged")
}
