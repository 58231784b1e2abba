// Sends requests at a fixed rate, whether or not the service keeps up, and prints one line of JSON for each.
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

var (
	prefix     = flag.String("prefix", "", "URL of a session, without the number at its end")
	sessions   = flag.Int("sessions", 1, "number of sessions")
	valueBytes = flag.Int("bytes", 1, "size of a written value")
	writeShare = flag.Float64("write-share", 0, "share of writes, from 0 to 1")
	rate       = flag.Int("rate", 1, "requests a second")
	seconds    = flag.Int("seconds", 1, "length of the load")
	timeout    = flag.Duration("timeout", time.Second, "time limit of a request, including its connection")
	closes     = flag.Bool("close", false, "opens a connection for each request")
	idle       = make(chan net.Conn, 1<<16)
)

func main() {
	flag.Parse()
	lines := make([]string, *rate**seconds)
	var running sync.WaitGroup
	start := time.Now()
	for i := range lines {
		sentAt := start.Add(time.Duration(i) * time.Second / time.Duration(*rate))
		time.Sleep(time.Until(sentAt))
		running.Add(1)
		go func() {
			defer running.Done()
			isServed := send(newRequest(), sentAt.Add(*timeout))
			lines[i] = fmt.Sprintf(`{"sentAt":%d,"latencyMs":%d,"isServed":%t}`,
				sentAt.Sub(start).Milliseconds(), time.Since(sentAt).Milliseconds(), isServed)
		}()
	}
	running.Wait()
	fmt.Print(strings.Join(lines, "\n"))
}

func newRequest() *http.Request {
	method, value := "GET", ""
	if rand.Float64() < *writeShare {
		method, value = "POST", strings.Repeat("s", *valueBytes)
	}
	request, err := http.NewRequest(method, fmt.Sprint(*prefix, rand.Intn(*sessions)), strings.NewReader(value))
	if err != nil {
		panic(err)
	}
	request.Close = *closes
	return request
}

// send reports whether the request has succeeded before the deadline.
func send(request *http.Request, deadline time.Time) bool {
	connection, err := connect(request, deadline)
	if err != nil {
		return false
	}
	connection.SetDeadline(deadline)
	// If the write fails, so does the read.
	request.Write(connection)
	response, err := http.ReadResponse(bufio.NewReader(connection), request)
	if err == nil {
		_, err = io.Copy(io.Discard, response.Body)
	}
	if err != nil || response.Close {
		connection.Close()
	} else {
		idle <- connection
	}
	return err == nil && response.StatusCode < 300
}

func connect(request *http.Request, deadline time.Time) (net.Conn, error) {
	select {
	case connection := <-idle:
		return connection, nil
	default:
	}
	// With one local address, the search for a free port would take most of the CPU time.
	local := &net.TCPAddr{IP: net.IPv4(127, 254, 0, byte(1+rand.Intn(254)))}
	dialer := &net.Dialer{Deadline: deadline, LocalAddr: local}
	if request.URL.Scheme == "http" {
		return dialer.Dial("tcp", request.URL.Host)
	}
	return tls.DialWithDialer(dialer, "tcp", request.URL.Host, &tls.Config{InsecureSkipVerify: true})
}
