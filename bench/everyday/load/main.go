// everyday loads a server, or a cluster, the way applications do: through the official Go client,
// from many connections, each with one call under way. It checks what it gets back, and prints one
// line of JSON: operations per second, latency, and the servers' CPU time for each operation.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"math/rand"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var (
	urls     = flag.String("s", "", "URLs, separated by commas; the clients are spread over them")
	pids     = flag.String("pids", "", "the servers' process ids, separated by commas")
	ca       = flag.String("ca", "", "the certificate that the servers' TLS is checked with")
	creds    = flag.String("creds", "", "the credentials of the user")
	operator = flag.Bool("operator", false, "only write -creds, and print the configuration for that user")
	replicas = flag.Int("r", 1, "replicas")
	clients  = flag.Int("c", 32, "connections")
	seconds  = flag.Float64("t", 2, "seconds")
	rate     = flag.Float64("rate", 0, "operations per second of all clients; 0 is as many as possible")
	size     = flag.Int("size", 512, "bytes of a payload")
	keys     = flag.Int("keys", 1000, "subjects of each stream")
	metadata = flag.String("metadata", "null", "of the durable consumers, as JSON")
	mark     = flag.Int("signal", 0, "the signal that the servers get before and after the operations")
	ctx      = context.Background()
	payload  []byte
)

// cpu returns the seconds that the processes and their running children have used.
func cpu(processes []string) (used float64) {
	for _, pid := range processes {
		stat := string(must(os.ReadFile("/proc/" + pid + "/stat")))
		fields := strings.Fields(stat[strings.LastIndex(stat, ")")+1:])
		children, _ := os.ReadFile("/proc/" + pid + "/task/" + pid + "/children")
		used += float64(must(strconv.Atoi(fields[11]))+must(strconv.Atoi(fields[12])))/100 + cpu(strings.Fields(string(children)))
	}
	return
}

// markPhase tells servers that count their calls when to begin and to end.
func markPhase(processes []string) {
	if *mark == 0 {
		return
	}
	for _, pid := range processes {
		if err := syscall.Kill(must(strconv.Atoi(pid)), syscall.Signal(*mark)); err != nil {
			log.Fatal(err)
		}
	}
}

func main() {
	flag.Parse()
	if *operator {
		issue(*creds)
		return
	}
	prepare, servers, processes := rows[flag.Arg(0)], strings.Split(*urls, ","), strings.Split(*pids, ",")
	if (*factor == 0 && prepare == nil) || (*factor != 0 && surges[flag.Arg(0)] == nil) || *urls == "" || *pids == "" {
		log.Fatal("usage: everyday -s URLS -pids PIDS [flags] ROW")
	}
	payload = make([]byte, *size)
	rand.New(rand.NewSource(1)).Read(payload)
	var options []nats.Option
	if *ca != "" {
		options = append(options, nats.RootCAs(*ca))
	}
	if *creds != "" {
		options = append(options, nats.UserCredentials(*creds))
	}
	if *factor != 0 {
		surge(surges[flag.Arg(0)], servers, options)
		return
	}
	var operations []func(int) error
	for i := range *clients {
		connection := retry(func(context.Context) (*nats.Conn, error) { return nats.Connect(servers[i%len(servers)], options...) })
		operations = append(operations, prepare(i, must(jetstream.New(connection))))
	}
	time.Sleep(250 * time.Millisecond) // Subscriptions reach the other servers.

	var group sync.WaitGroup
	times, failures := make([][]float64, *clients), make([][]string, *clients)
	markPhase(processes)
	before, start := cpu(processes), time.Now()
	for i, operation := range operations {
		group.Go(func() {
			due := start
			for n := 0; time.Since(start).Seconds() < *seconds; n++ {
				if *rate > 0 { // Latency counts from when the call was due, so a backlog shows.
					due = due.Add(time.Duration(rand.ExpFloat64() * float64(*clients) / *rate * 1e9))
					if due.Sub(start).Seconds() > *seconds {
						return
					}
					time.Sleep(time.Until(due))
				} else {
					due = time.Now()
				}
				if err := operation(n); err != nil {
					failures[i] = append(failures[i], err.Error())
				} else {
					times[i] = append(times[i], time.Since(due).Seconds()*1000)
				}
			}
		})
	}
	group.Wait()
	markPhase(processes)
	elapsed, used := time.Since(start).Seconds(), cpu(processes)-before
	all, failed := slices.Concat(times...), slices.Concat(failures...)
	if len(all) == 0 {
		log.Fatal("no operation succeeded: ", failed[:min(1, len(failed))])
	}
	slices.Sort(all)
	result := map[string]any{
		"rate": float64(len(all)) / elapsed, "cpu": used * 1e6 / float64(len(all)),
		"p50": all[len(all)/2], "p99": all[len(all)*99/100], "failed": len(failed), "error": failed[:min(1, len(failed))],
	}
	if *mark != 0 {
		result["operations"] = len(all)
	}
	json.NewEncoder(os.Stdout).Encode(result)
}
