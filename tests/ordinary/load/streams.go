// Work with streams.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func streamConfig() jetstream.StreamConfig {
	return jetstream.StreamConfig{Name: job.Name, Subjects: []string{job.Name + ".>"}, Replicas: job.Replicas}
}

func newStream() jetstream.Stream { return must(atHome().CreateStream(usual, streamConfig())) }

// load publishes without waiting, up to the library's window, and reports each outcome.
func load(js jetstream.JetStream, count int, subject func(int) string, report func(error), more ...func(int) jetstream.PublishOpt) {
	data, futures := payload(job.Size+1<<20), make(chan jetstream.PubAckFuture, count)
	go func() {
		defer close(futures)
		for i := range count {
			message := data[i*job.Size%(1<<20):][:job.Size]
			options := []jetstream.PublishOpt{jetstream.WithStallWait(silence)}
			for _, option := range more {
				options = append(options, option(i))
			}
			future, err := js.PublishAsync(subject(i), message, options...)
			if err != nil {
				return
			}
			futures <- future
		}
	}()
	missing, timer := count, time.NewTimer(silence)
	for future := range futures {
		select {
		case <-future.Ok():
			report(nil)
		case err := <-future.Err():
			report(err)
		case <-timer.C:
			timer.Reset(0)
			continue
		}
		missing--
		timer.Reset(silence)
	}
	for range missing {
		report(errors.New("no acknowledgement"))
	}
}

func numbered(i int) string { return fmt.Sprint(job.Name, ".", i%1000) }

func consume(js jetstream.JetStream, handle func(data []byte)) {
	consumer := must(js.CreateConsumer(usual, job.Name, jetstream.ConsumerConfig{}))
	must(consumer.Consume(func(m jetstream.Msg) {
		handle(m.Data())
		m.Ack()
	}))
}

// bulk stores job.Count messages from job.Writers connections, and reads them back.
func bulk() {
	newStream()
	settle()
	slowClients(func(conn *nats.Conn) { consume(streamsOf(conn), func([]byte) {}) })
	together(job.Writers, func(i int) {
		load(atEntry(i), job.Count/job.Writers, numbered, func(err error) { record(1, err) })
	})
	var read arrivals
	stored := figures.Completed
	consume(atEntry(0), func([]byte) { read.Add(1) })
	read.await(stored)
	record(job.Count-stored, errors.New("not stored"))
}

// storedFeed is a feed through a stream.
func storedFeed() {
	newStream()
	settle()
	healthy := make([]arrivals, len(job.Entries))
	for i := range healthy {
		consume(atEntry(i), healthy[i].timed)
	}
	slowClients(func(conn *nats.Conn) { consume(streamsOf(conn), func([]byte) {}) })
	js := atHome()
	steadily(func(data []byte) { js.PublishAsync(numbered(0), data, jetstream.WithStallWait(silence)) })
	together(len(healthy), func(i int) { healthy[i].await(job.Count) })
}

// jobs lets 400 workers take one job at a time from a backlog, which is just below max_waiting.
func jobs() {
	must(newStream().CreateConsumer(usual, jetstream.ConsumerConfig{Durable: "workers"}))
	load(atHome(), job.Count, numbered, check)
	const workers = 400
	var shared [8]jetstream.Consumer
	for i := range shared {
		shared[i] = must(atEntry(i).Consumer(usual, job.Name, "workers"))
	}
	together(workers, func(i int) {
		var err error
		for range job.Count / workers {
			if err == nil {
				err = takeOne(shared[i%len(shared)])
			}
			record(1, err)
		}
	})
}

func takeOne(consumer jetstream.Consumer) error {
	message, err := consumer.Next(jetstream.FetchMaxWait(silence))
	if err != nil {
		return err
	}
	return message.DoubleAck(usual)
}

// consumers creates durable consumers at once, over one connection.
func consumers() {
	newStream()
	js := atEntry(0)
	settle()
	together(job.Count, func(i int) {
		config := jetstream.ConsumerConfig{Durable: fmt.Sprint("c", i), FilterSubject: numbered(i)}
		record(1, errorOf(js.CreateConsumer(usual, job.Name, config)))
	})
}

// webhooks stores messages from 300 senders: by HTTP, or with nats.go if the server has no gateway.
func webhooks() {
	newStream()
	const senders = 300
	data := payload(job.Size)
	together(senders, func(i int) {
		client := http.Client{Transport: &http.Transport{}, Timeout: silence}
		send := func() error { return post(&client, job.HTTP+"/v1/store/"+numbered(i), data) }
		if job.HTTP == "" {
			js := atEntry(i)
			send = func() error { return errorOf(js.Publish(usual, numbered(i), data)) }
		}
		for range job.Count / senders {
			record(1, send())
		}
	})
}

func post(client *http.Client, url string, data []byte) error {
	answer, err := client.Post(url, "application/octet-stream", bytes.NewReader(data))
	if err != nil {
		return errors.Unwrap(err)
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if answer.StatusCode >= 300 {
		return errors.New(string(body))
	}
	return err
}
