// Sends requests at a fixed rate, whether or not the service keeps up, and prints one line of JSON for each.
// It repeats no request, except with -repeat-deletes.
//
// Like a PHP worker, a request that finds no idle connection opens its own. vegeta instead gives each freed
// connection to its oldest request, which in an overload times out and closes it. A client in Node.js needs more
// CPU time than the machine has left.
package main

import (
	"bufio"
	"crypto/tls"
	"flag"
	"fmt"
	"io"
	"math/rand"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	poolSize = 32
	// Workers connect over this time, so that their connections have every age at which Kask or its sidecar recycles.
	workersOpening = 15 * time.Second
)

var (
	prefix         = flag.String("prefix", "", "URL of a session, without the number at its end")
	sessions       = flag.Int("sessions", 1, "number of sessions")
	valueBytes     = flag.Int("bytes", 1, "size of a written value")
	writeShare     = flag.Float64("write-share", 0, "share of writes, from 0 to 1")
	logoutPrefix   = flag.String("logout-prefix", "", "like prefix, for the sessions that log out, from number 0")
	logoutEvery    = flag.Int("logout-every", 0, "makes one of so many requests a final delete; 0 for none")
	repeatDeletes  = flag.Bool("repeat-deletes", false, "repeats a failed delete once, as our MediaWiki extension does")
	rate           = flag.Int("rate", 1, "requests a second")
	seconds        = flag.Int("seconds", 1, "length of the load")
	startAt        = flag.Int64("start-at", 0, "earliest time of the first request, in Unix milliseconds")
	timeout        = flag.Duration("timeout", time.Second, "time limit of a request, including its connection")
	connectTimeout = flag.Duration("connect-timeout", time.Second, "time limit of the TCP and TLS handshakes")
	closes         = flag.Bool("close", false, "opens a connection for each request")
	workers        = flag.Int("workers", 0, "gives each request to one of so many workers with their own connections")
	cert           = flag.String("cert", "", "client certificate (PEM)")
	key            = flag.String("key", "", "private key of the certificate (PEM)")
	nextHost       = flag.String("next-host", "", "host and port to which a load balancer moves new connections")
	nextAfter      = flag.Duration("next-after", 0, "time from the start at which it does so")

	start     time.Time
	tlsConfig = &tls.Config{InsecureSkipVerify: true}
	// One pool for all requests, or one for each worker.
	pools []pool
)

// pool has idle connections.
type pool chan *connection

// connection is always being read, so that the client notices when the service closes an idle one.
type connection struct {
	net.Conn
	reader *bufio.Reader
	// readable gets nil when a response begins, or the error that has ended the connection.
	readable chan error
}

func (c *connection) watch() *connection {
	go func() {
		_, err := c.reader.Peek(1)
		c.readable <- err
	}()
	return c
}

func main() {
	flag.Parse()
	if *cert != "" {
		tlsConfig.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(*cert, *key))}
	}
	for range max(*workers, 1) {
		pools = append(pools, make(pool, 1<<16/max(*workers, 1)))
	}
	if *workers > 0 {
		connectWorkers()
	} else if !*closes {
		fillPool()
	}
	lines := make([]string, *rate**seconds)
	var running sync.WaitGroup
	time.Sleep(time.Until(time.UnixMilli(*startAt)))
	start = time.Now()
	for i := range lines {
		sentAt := start.Add(time.Duration(i) * time.Second / time.Duration(*rate))
		time.Sleep(time.Until(sentAt))
		running.Go(func() {
			late := time.Since(sentAt)
			request := newRequest(i)
			status := pools[rand.Intn(len(pools))].send(request, sentAt.Add(*timeout))
			if *repeatDeletes && request.Method == "DELETE" && (status == 0 || status >= 500) {
				status = repeat(newRequest(i))
			}
			lines[i] = fmt.Sprintf(`{"sentAt":%d,"lateMs":%d,"latencyMs":%d,"status":%d}`,
				sentAt.Sub(start).Milliseconds(), late.Milliseconds(), time.Since(sentAt).Milliseconds(), status)
		})
	}
	running.Wait()
	fmt.Print(strings.Join(lines, "\n"))
}

// fillPool opens the connections that a client would already have. Otherwise, the load would begin with a burst of
// handshakes.
func fillPool() {
	for range poolSize {
		c, err := open(newRequest(0), *connectTimeout)
		if err != nil {
			return
		}
		pools[0] <- c
	}
}

// connectWorkers lets each worker send a read, because a service closes a connection that has sent nothing.
func connectWorkers() {
	begin := time.Now()
	for i, worker := range pools {
		time.Sleep(time.Until(begin.Add(workersOpening * time.Duration(i) / time.Duration(len(pools)))))
		worker.send(must(http.NewRequest("GET", *prefix+"0", nil)), time.Now().Add(*timeout))
	}
}

func newRequest(index int) *http.Request {
	method, url, value := "GET", fmt.Sprint(*prefix, rand.Intn(*sessions)), ""
	if *logoutEvery > 0 && index%*logoutEvery == 0 {
		method, url = "DELETE", fmt.Sprint(*logoutPrefix, index / *logoutEvery)
	} else if rand.Float64() < *writeShare {
		method, value = "POST", strings.Repeat("s", *valueBytes)
	}
	request := must(http.NewRequest(method, url, strings.NewReader(value)))
	if method == "DELETE" {
		request.Header.Set("Kask-Final", "true")
	}
	request.Close = *closes
	return request
}

// send returns the status of the response, or 0 if there is none before the deadline.
func (idle pool) send(request *http.Request, deadline time.Time) int {
	c, err := idle.connect(request)
	if err != nil {
		return 0
	}
	c.SetDeadline(deadline)
	response, err := exchange(c, request)
	if err != nil {
		c.Close()
		return 0
	}
	if response.Close {
		c.Close()
	} else {
		c.SetDeadline(time.Time{})
		idle <- c.watch()
	}
	return response.StatusCode
}

// repeat is like send, but on a connection of its own, whose handshakes may take the whole time of a request.
func repeat(request *http.Request) int {
	deadline := time.Now().Add(*timeout)
	c, err := open(request, *timeout)
	if err != nil {
		return 0
	}
	defer c.Close()
	c.SetDeadline(deadline)
	response, err := exchange(c, request)
	if err != nil {
		return 0
	}
	return response.StatusCode
}

func exchange(c *connection, request *http.Request) (*http.Response, error) {
	// If the write fails, so does the read.
	request.Write(c)
	if err := <-c.readable; err != nil {
		return nil, err
	}
	response, err := http.ReadResponse(c.reader, request)
	if err == nil {
		_, err = io.Copy(io.Discard, response.Body)
	}
	return response, err
}

// connect returns the connection that has been idle longest, or a new one.
func (idle pool) connect(request *http.Request) (*connection, error) {
	for {
		select {
		case c := <-idle:
			if len(c.readable) == 0 {
				return c, nil
			}
			c.Close()
		default:
			return open(request, *connectTimeout)
		}
	}
}

func open(request *http.Request, limit time.Duration) (*connection, error) {
	host := request.URL.Host
	if *nextHost != "" && !start.IsZero() && time.Since(start) >= *nextAfter {
		host = *nextHost
	}
	// With one local address, the search for a free port would take most of the CPU time.
	local := &net.TCPAddr{IP: net.IPv4(127, 254, 0, byte(1+rand.Intn(254)))}
	dialer := &net.Dialer{Timeout: limit, LocalAddr: local}
	dial := dialer.Dial
	if request.URL.Scheme == "https" {
		dial = (&tls.Dialer{NetDialer: dialer, Config: tlsConfig}).Dial
	}
	socket, err := dial("tcp", host)
	if err != nil {
		return nil, err
	}
	return (&connection{socket, bufio.NewReader(socket), make(chan error, 1)}).watch(), nil
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
