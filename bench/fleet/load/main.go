// Connects a fleet to servers on this machine, prints the figures as JSON, and ends without a
// DISCONNECT. A device gives up after five seconds, and tries the next server one to five later.
package main

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	patience = 5 * time.Second
	// Without a rate, so many devices connect at a time.
	together = 256
	// The run ends then, also if devices are missing.
	limit = 100 * time.Second
)

var (
	servers = flag.String("s", "", "addresses, with commas between them")
	pids    = flag.String("pids", "", "the processes whose CPU time counts, likewise")
	count   = flag.Int("n", 10000, "devices")
	rate    = flag.Float64("rate", 0, "first attempts per second; 0 waits for the earlier ones")
	ca      = flag.String("ca", "", "use TLS, with this authority")
	watch   = flag.Bool("watch", false, "NATS clients that each create a consumer of the stream S")
)

func text(s string) []byte {
	return append([]byte{byte(len(s) >> 8), byte(len(s))}, s...)
}

// packet has fewer than 128 bytes.
func packet(first byte, parts ...[]byte) []byte {
	body := bytes.Join(parts, nil)
	return append([]byte{first, byte(len(body))}, body...)
}

func exchange(conn net.Conn, request []byte, size int) ([]byte, error) {
	answer := make([]byte, size)
	if _, err := conn.Write(request); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(conn, answer); err != nil {
		return nil, err
	}
	if answer[size-1] != 0 {
		return nil, errors.New("refused")
	}
	return answer, nil
}

// device has a password, a retained will with QoS 1, a persistent session, and one filter.
func device(conn net.Conn, id string) error {
	status := text("status/" + id)
	flags := []byte{4, 0xC0 | 0x20 | 0x08 | 0x04, 0, 0}
	connect := packet(0x10, text("MQTT"), flags, text(id), status, text("offline"), text("fleet"), text("secret"))
	if _, err := exchange(conn, connect, 4); err != nil {
		return err
	}
	subscribe := packet(0x82, []byte{0, 1}, text("command/"+id), []byte{0})
	_, err := exchange(conn, append(packet(0x31, status, []byte("online")), subscribe...), 5)
	return err
}

// watcher creates the consumer of a watch of one key.
func watcher(conn net.Conn, id string) error {
	body := fmt.Sprintf(`{"stream_name":"S","config":{"deliver_subject":"_INBOX.%s.w","filter_subject":"S.%s",`+
		`"ack_policy":"none","deliver_policy":"last_per_subject","num_replicas":1,"mem_storage":true}}`, id, id)
	fmt.Fprintf(conn, "CONNECT {\"verbose\":false,\"user\":\"fleet\",\"pass\":\"secret\"}\r\nSUB _INBOX.%s.* 1\r\n"+
		"PUB $JS.API.CONSUMER.CREATE.S _INBOX.%s.r %d\r\n%s\r\n", id, id, len(body), body)
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		if line := lines.Text(); strings.HasPrefix(line, "{") && !strings.Contains(line, `"error"`) {
			return nil
		} else if strings.HasPrefix(line, "{") {
			break
		}
	}
	return errors.New("no consumer")
}

func attempt(address, id string, secure *tls.Config) (net.Conn, error) {
	deadline := time.Now().Add(patience)
	conn, err := net.DialTimeout("tcp", address, patience)
	if err != nil {
		return nil, err
	}
	// so that the ports are free for the next run
	conn.(*net.TCPConn).SetLinger(0)
	conn.SetDeadline(deadline)
	if secure != nil {
		conn = tls.Client(conn, secure)
	}
	if *watch {
		err = watcher(conn, id)
	} else {
		err = device(conn, id)
	}
	if err != nil {
		conn.Close()
	}
	return conn, err
}

func cpuSeconds() (total float64) {
	for pid := range strings.SplitSeq(*pids, ",") {
		data, err := os.ReadFile("/proc/" + pid + "/stat")
		if err != nil {
			log.Fatal(err)
		}
		for _, field := range strings.Fields(string(data[bytes.LastIndexByte(data, ')'):]))[12:14] {
			ticks, _ := strconv.ParseFloat(field, 64)
			total += ticks / 100
		}
	}
	return total
}

func main() {
	flag.Parse()
	var secure *tls.Config
	if *ca != "" {
		authority, err := os.ReadFile(*ca)
		if err != nil {
			log.Fatal(err)
		}
		// Small devices have no post-quantum key exchange.
		secure = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost", CurvePreferences: []tls.CurveID{tls.X25519}}
		secure.RootCAs.AppendCertsFromPEM(authority)
	}
	addresses := strings.Split(*servers, ",")
	var failures atomic.Int64
	connected, places := make(chan net.Conn, *count), make(chan bool, together)
	began, cpu := time.Now(), cpuSeconds()
	for number := range *count {
		go func() {
			if *rate > 0 {
				time.Sleep(time.Duration(float64(number) / *rate * float64(time.Second)))
			} else {
				places <- true
				defer func() { <-places }()
			}
			for tries := 0; ; tries++ {
				address := addresses[(number+tries)%len(addresses)]
				if conn, err := attempt(address, "d"+strconv.Itoa(number), secure); err == nil {
					connected <- conn
					return
				}
				failures.Add(1)
				time.Sleep(time.Second + rand.N(4*time.Second))
			}
		}()
	}
	// The collector would close a connection that nothing refers to.
	conns, figures, end := []net.Conn{}, map[string]float64{}, time.After(limit)
	for isLate := false; len(conns) < *count && !isLate; {
		select {
		case conn := <-connected:
			conns = append(conns, conn)
		case <-end:
			isLate = true
		}
		// The last ones measure their own pauses.
		if len(conns) <= max(*count*9/10, 1) {
			figures["rate"] = float64(len(conns)) / time.Since(began).Seconds()
		}
	}
	figures["in"] = float64(len(conns))
	figures["seconds"], figures["cpu"] = time.Since(began).Seconds(), cpuSeconds()-cpu
	figures["failures"] = float64(failures.Load())
	json.NewEncoder(os.Stdout).Encode(figures)
}
