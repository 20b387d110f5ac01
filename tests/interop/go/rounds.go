package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// rounds uses the stream GO and the buckets "state" and "files" of the domain "hub" once for each
// line of its input, and answers "ok". It panics at the first error, gap, duplicate or disconnect.
// The line "pause" withdraws its standing pull request, which would not survive a closed route.
func rounds(url, name, authority string, credentials []string) {
	const limit = time.Minute
	options := []nats.Option{
		nats.NoReconnect(), nats.Timeout(limit), nats.RootCAs(authority),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { panic(err) }),
		nats.ClosedHandler(func(conn *nats.Conn) { require(false, "disconnected:", conn.LastError()) }),
	}
	for _, file := range credentials {
		options = append(options, nats.UserCredentials(file))
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	conn := must(nats.Connect(url, options...))
	js := must(jetstream.NewWithDomain(conn, "hub"))
	legacy := must(conn.JetStream(nats.Domain("hub"), nats.MaxWait(limit)))
	state, files := must(js.KeyValue(ctx, "state")), must(js.ObjectStore(ctx, "files"))
	watch := must(state.Watch(ctx, name, jetstream.UpdatesOnly()))
	subject := "go." + name
	config := jetstream.ConsumerConfig{Durable: name, FilterSubject: subject, AckWait: time.Hour}
	consumer := must(js.CreateConsumer(ctx, "GO", config))
	var pulled jetstream.MessagesContext
	pushed := must(legacy.SubscribeSync(subject, nats.Durable(name+"-push"), nats.AckWait(time.Hour)))

	for round, input := 0, bufio.NewScanner(os.Stdin); input.Scan(); round++ {
		if pulled == nil {
			pulled = must(consumer.Messages())
		}
		if input.Text() == "pause" {
			pulled.Stop()
			pulled = nil
			fmt.Println("ok")
			continue
		}
		data := []byte(strconv.Itoa(round))
		check := func(what string, got []byte) {
			require(bytes.Equal(got, data), what, "got", string(got), "for", round)
		}
		check("request", must(conn.Request("echo.n3", data, limit)).Data)

		must(js.Publish(ctx, subject, data, jetstream.WithRetryAttempts(0)))
		first, second := must(pulled.Next()), must(pushed.NextMsg(limit))
		check("pull", first.Data())
		check("push", second.Data)
		must(0, first.DoubleAck(ctx))
		must(0, second.AckSync())

		must(state.Put(ctx, name, data))
		check("get", must(state.Get(ctx, name)).Value())
		check("watch", (<-watch.Updates()).Value())

		must(files.PutBytes(ctx, name, data))
		check("object", must(files.GetBytes(ctx, name)))
		fmt.Println("ok")
	}
}
