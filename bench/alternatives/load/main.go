// Command load stores messages in one of several systems, and reads them again.
//
// Each system is used through a client library for Go that its makers recommend. A number of
// goroutines share one connection; each sends a message and waits until the system confirms it. So
// "-publishers 1" measures how long one confirmation takes, and a higher number how many messages
// are confirmed in a second. The result is one line of JSON.
package main

import (
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"sort"
	"sync"
	"time"
)

// system is a stream, topic or queue in one of the compared systems.
type system interface {
	// publish stores a message, and returns when the system has confirmed it. It is called by
	// several goroutines at the same time.
	publish(payload []byte) error
	// read receives that many messages from the first one on.
	read(count int) error
	close()
}

var systems = map[string]func(address string) (system, error){
	"nats":   openNats,
	"redis":  openRedis,
	"kafka":  openKafka,
	"quorum": openQuorum,
	"stream": openStream,
}

type result struct {
	Messages int     `json:"messages"`
	Seconds  float64 `json:"seconds"`
	// milliseconds until the confirmation
	Median float64 `json:"p50"`
	Late   float64 `json:"p99"`
}

func publish(target system, publishers, size int, length time.Duration) (result, error) {
	// not timed: Kafka's client looks up the topic and a producer id with its first message
	if err := target.publish(make([]byte, size)); err != nil {
		return result{}, err
	}
	waits := make([][]float64, publishers)
	failures := make(chan error, publishers)
	var all sync.WaitGroup
	begin := time.Now()
	for number := range publishers {
		all.Add(1)
		go func() {
			defer all.Done()
			// some systems compress what is on disk, so zeros would need less space
			payload := make([]byte, size)
			rand.Read(payload)
			for time.Since(begin) < length {
				sent := time.Now()
				if err := target.publish(payload); err != nil {
					failures <- err
					return
				}
				waits[number] = append(waits[number], 1000*time.Since(sent).Seconds())
			}
		}()
	}
	all.Wait()
	seconds := time.Since(begin).Seconds()
	select {
	case err := <-failures:
		return result{}, err
	default:
	}
	var times []float64
	for _, each := range waits {
		times = append(times, each...)
	}
	sort.Float64s(times)
	return result{len(times), seconds, times[len(times)/2], times[len(times)*99/100]}, nil
}

func run() error {
	name := flag.String("system", "", "nats, redis, kafka, quorum or stream")
	address := flag.String("address", "", "host and port")
	publishers := flag.Int("publishers", 1, "how many messages wait for their confirmation")
	size := flag.Int("size", 512, "bytes of a message")
	seconds := flag.Float64("seconds", 3, "how long to publish")
	read := flag.Int("read", 0, "read this number of messages instead")
	flag.Parse()
	open, known := systems[*name]
	if !known {
		return fmt.Errorf("there is no system %q", *name)
	}
	target, err := open(*address)
	if err != nil {
		return err
	}
	defer target.close()
	var found result
	if *read > 0 {
		begin := time.Now()
		err = target.read(*read)
		found = result{Messages: *read, Seconds: time.Since(begin).Seconds()}
	} else {
		found, err = publish(target, *publishers, *size, time.Duration(*seconds*float64(time.Second)))
	}
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(found)
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}
