// The Go service that the benchmark compares with Kask: the same HTTP interface and table, with net/http, gocql and
// client_golang. It is only for measurements.
//
// Like Kask, it prints a line of JSON with its origin when it listens.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
)

type options struct {
	hosts      string
	datacenter string
	keyspace   string
	username   string
	password   string
	baseURI    string
	ttl        int
	protocol   int
	cert       string
	key        string
	clientCA   string
}

func main() {
	var given options
	flag.StringVar(&given.hosts, "hosts", "127.0.0.1", "addresses of nodes, separated by commas")
	flag.StringVar(&given.datacenter, "dc", "", "datacenter whose nodes coordinate")
	flag.StringVar(&given.keyspace, "keyspace", "kask", "keyspace of the table \"values\"")
	flag.StringVar(&given.username, "username", "", "role in Cassandra, if the nodes ask for one")
	flag.StringVar(&given.password, "password", "", "password of the role")
	flag.StringVar(&given.baseURI, "base-uri", "/sessions/v1/", "prefix of keys")
	flag.IntVar(&given.ttl, "ttl", 86400, "TTL of sessions in seconds")
	flag.IntVar(&given.protocol, "protocol", 0, "version of the native protocol; 0 negotiates it")
	flag.StringVar(&given.cert, "cert", "", "certificate (PEM); with it the service speaks TLS")
	flag.StringVar(&given.key, "key", "", "private key of the certificate (PEM)")
	flag.StringVar(&given.clientCA, "client-ca", "", "authority (PEM); with it clients need a certificate")
	flag.Parse()
	logger := slog.New(slog.NewJSONHandler(os.Stderr, nil))
	if err := run(given, logger); err != nil {
		logger.Error("stopped", "error", err)
		os.Exit(1)
	}
}

func run(given options, logger *slog.Logger) error {
	store, err := openStore(given)
	if err != nil {
		return err
	}
	defer store.close()

	metrics := newMetrics()
	mux := http.NewServeMux()
	mux.Handle(given.baseURI, metrics.observe(&sessions{store: store, prefix: given.baseURI, logger: logger}))
	mux.Handle("GET /metrics", promhttp.Handler())
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	scheme := "http://"
	if given.cert != "" {
		scheme = "https://"
	}
	origin := scheme + listener.Addr().String()
	if err := json.NewEncoder(os.Stdout).Encode(map[string]string{"msg": "listening", "origin": origin}); err != nil {
		return err
	}
	return serve(&http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}, listener, given)
}

func serve(server *http.Server, listener net.Listener, given options) error {
	stopped, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		<-stopped.Done()
		limit, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_ = server.Shutdown(limit)
	}()
	if given.clientCA != "" {
		authority, err := os.ReadFile(given.clientCA)
		if err != nil {
			return err
		}
		server.TLSConfig = &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()}
		server.TLSConfig.ClientCAs.AppendCertsFromPEM(authority)
	}
	serveOn := server.Serve
	if given.cert != "" {
		serveOn = func(listener net.Listener) error { return server.ServeTLS(listener, given.cert, given.key) }
	}
	if err := serveOn(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	<-drained
	return nil
}
