// Does the work of a row with nats.go, and prints its figures as JSON. The arguments are the name of
// the work, and a job as JSON. The clients keep their default timeouts, and do not retry.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"log"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// The fields are described in rows.py and deployments.py.
var job struct {
	Name, Home, Slow, Domain, Authority, HTTP  string
	Entries                                    []string
	Count, Size, Replicas, Rate, Writers, Pace int
}

var figures = struct {
	sync.Mutex `json:"-"`
	Offered    int            `json:"offered"`
	Completed  int            `json:"completed"`
	Errors     map[string]int `json:"errors"`
	Wait       float64        `json:"wait"`
}{Errors: map[string]int{}}

var works = map[string]func(){
	"applications": applications, "bulk": bulk, "burst": burst, "bystander": bystander,
	"cache": cache, "invoices": invoices, "registry": registry,
	"consumers": consumers, "feed": feed, "gets": gets, "histories": histories, "jobs": jobs,
	"service": service, "stored-feed": storedFeed, "watches": watches, "webhooks": webhooks,
}

const (
	// What has not arrived after this silence is lost.
	silence = 10 * time.Second
)

var (
	// With this context, the library applies its default timeout of five seconds.
	usual   = context.Background()
	numbers = regexp.MustCompile(`\b\d{6,}\b|:\d+`)
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal("cannot prepare the work: ", err)
	}
}

func errorOf[T any](_ T, err error) error { return err }

// record counts so many items as offered, and as completed unless there is an error.
func record(items int, err error) {
	figures.Lock()
	defer figures.Unlock()
	figures.Offered += items
	if err == nil {
		figures.Completed += items
	} else if items > 0 {
		figures.Errors[numbers.ReplaceAllString(err.Error(), "")] += items
	}
}

// waited records the wait of a client that does nothing demanding itself.
func waited(since time.Time) {
	figures.Lock()
	defer figures.Unlock()
	figures.Wait = max(figures.Wait, time.Since(since).Seconds())
}

func together(count int, do func(i int)) {
	var all sync.WaitGroup
	for i := range count {
		all.Go(func() { do(i) })
	}
	all.Wait()
}

// payload is random, since links compress.
func payload(size int) []byte {
	data := make([]byte, size)
	rand.Read(data)
	return data
}

func dial(url string, options ...nats.Option) (*nats.Conn, error) {
	if job.Authority != "" {
		options = append(options, nats.RootCAs(job.Authority))
	}
	quiet := nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
	return nats.Connect(url, append(options, quiet)...)
}

func entry(i int) string {
	return strings.ReplaceAll(job.Entries[i%len(job.Entries)], "#", strconv.Itoa(i))
}

func streamsOf(conn *nats.Conn) jetstream.JetStream {
	if job.Domain != "" {
		return must(jetstream.NewWithDomain(conn, job.Domain))
	}
	return must(jetstream.New(conn))
}

func atHome() jetstream.JetStream { return must(jetstream.New(must(dial(job.Home)))) }

func atEntry(i int) jetstream.JetStream { return streamsOf(must(dial(entry(i)))) }

// settle gives subscriptions the time to reach the other servers.
func settle() { time.Sleep(time.Second) }

type slowSocket struct{ net.Conn }

func (s slowSocket) Read(buffer []byte) (int, error) {
	size, err := s.Conn.Read(buffer)
	time.Sleep(time.Duration(size) * time.Second / time.Duration(job.Pace))
	return size, err
}

type slowDialer struct{}

func (slowDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := net.Dial(network, address)
	return slowSocket{conn}, err
}

// atWorker connects to one of two workers. The kernel chooses, and the connection's id tells which.
func atWorker(i int, url string, options ...nats.Option) *nats.Conn {
	for range 100 {
		conn := must(dial(url, options...))
		if int(must(conn.GetClientID()))%2 == i%2 {
			return conn
		}
		conn.Close()
	}
	log.Fatal("cannot reach each worker")
	return nil
}

// slowClients calls a function for each slow client of the row. What they get does not count. There
// is one for each worker, and they return to the same server.
func slowClients(begin func(*nats.Conn)) {
	for i := 0; i < 2 && job.Slow != ""; i++ {
		begin(atWorker(i, job.Slow, nats.SetCustomDialer(slowDialer{}), nats.IgnoreDiscoveredServers()))
	}
}

func main() {
	log.SetFlags(0)
	check(json.Unmarshal([]byte(os.Args[2]), &job))
	works[os.Args[1]]()
	figures.Lock()
	check(json.NewEncoder(os.Stdout).Encode(&figures))
}
