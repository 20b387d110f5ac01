package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func must[T any](value T, err error) T {
	require(err == nil, err)
	return value
}

func require(holds bool, details ...any) {
	if !holds {
		panic(fmt.Sprintln(details...))
	}
}

// load uses the stream LOG and the buckets "state" and "files" until its input ends, and panics at
// the first error. Buckets have no option against retries, so it also looks for their cause.
func load(url, name string) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	failed := func(_ *nats.Conn, _ *nats.Subscription, err error) { panic(err) }
	conn := must(nats.Connect(url, nats.NoReconnect(), nats.ErrorHandler(failed),
		nats.SetCustomDialer(strictDialer{})))
	js := must(jetstream.New(conn))
	state, files := must(js.KeyValue(ctx, "state")), must(js.ObjectStore(ctx, "files"))
	subject, sent := "log."+name, 0
	config := jetstream.ConsumerConfig{Durable: name, FilterSubject: subject, AckWait: time.Hour}
	consumer := must(js.CreateConsumer(ctx, "LOG", config))
	watch := must(state.Watch(ctx, name, jetstream.UpdatesOnly()))

	messages := func(int) {
		next, batch := sent, must(consumer.Fetch(100, jetstream.FetchMaxWait(time.Minute)))
		var acks []jetstream.PubAckFuture
		for ; sent < next+100; sent += 2 {
			must(0, conn.Publish(subject, []byte(strconv.Itoa(sent))))
			payload := []byte(strconv.Itoa(sent + 1))
			acks = append(acks, must(js.PublishAsync(subject, payload, jetstream.WithRetryAttempts(0))))
			time.Sleep(time.Millisecond)
		}
		for message := range batch.Messages() {
			require(string(message.Data()) == strconv.Itoa(next), "got", string(message.Data()), "for", next)
			must(0, message.Ack())
			next++
		}
		require(next == sent && batch.Error() == nil, "fetched", next, "of", sent, batch.Error())
		for _, ack := range acks {
			select {
			case <-ack.Ok():
			case err := <-ack.Err():
				panic(err)
			}
		}
	}
	keys := func(round int) {
		revision := must(state.PutString(ctx, name, strconv.Itoa(round)))
		require(must(state.Get(ctx, name)).Revision() == revision, "a stale get")
		require((<-watch.Updates()).Revision() == revision, "a gap in the watch")
	}
	objects := func(round int) {
		data := make([]byte, 200_000)
		rand.New(rand.NewSource(int64(round))).Read(data)
		meta := jetstream.ObjectMeta{Name: name, Opts: &jetstream.ObjectMetaOptions{ChunkSize: 2048}}
		must(files.Put(ctx, meta, bytes.NewReader(data)))
		require(bytes.Equal(must(files.GetBytes(ctx, name)), data), "a corrupt object")
	}

	var ended atomic.Bool
	var workers sync.WaitGroup
	for _, work := range []func(int){messages, keys, objects} {
		workers.Add(1)
		go func() {
			defer workers.Done()
			for round := 0; !ended.Load(); round++ {
				work(round)
				time.Sleep(10 * time.Millisecond)
			}
		}()
	}
	fmt.Println("running")
	must(io.Copy(io.Discard, os.Stdin))
	ended.Store(true)
	workers.Wait()
	info := must(consumer.Info(ctx))
	require(info.NumAckPending == 0 && info.NumPending == 0, "left over:", info)
	fmt.Println("ok")
}

type strictDialer struct{}

func (strictDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := net.Dial(network, address)
	return strictConn{conn}, err
}

type strictConn struct{ net.Conn }

func (c strictConn) Read(buffer []byte) (int, error) {
	n, err := c.Conn.Read(buffer)
	require(!bytes.Contains(buffer[:n], []byte("NATS/1.0 503")), "no responders")
	return n, err
}
