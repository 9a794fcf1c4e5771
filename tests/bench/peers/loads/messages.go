//go:build !etcd

// The loads of messages and hooks, and a server for hooks.

package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

func init() {
	loads["transfers"] = repeated("transfer", map[string]any{"source": "ann", "target": "ann", "amount": 1})
	loads["charges"] = repeated("charge", map[string]any{"source": "ann", "amount": 1})
	loads["posts"] = posts
	loads["serve"] = serve
}

func repeated(method string, arguments any) func(int, time.Duration) float64 {
	return func(inFlight int, length time.Duration) float64 {
		m := open()
		return rate(inFlight, length, func(int64) { must(m.Command(ctx, method, arguments, nil)) })
	}
}

// posts gives the requests a second of a plain client, which posts the variable BODY to the endpoints in turn.
func posts(connections int, length time.Duration) float64 {
	transport := &http.Transport{MaxConnsPerHost: connections, MaxIdleConnsPerHost: connections}
	client, body := http.Client{Transport: transport, Timeout: patience}, os.Getenv("BODY")
	return rate(connections, length, func(number int64) {
		response := must(client.Post(endpoints[int(number)%len(endpoints)], "application/json", strings.NewReader(body)))
		defer response.Body.Close()
		if said := must(io.ReadAll(response.Body)); response.StatusCode != http.StatusOK {
			check(fmt.Errorf("want the status 200, not %s: %s", response.Status, said))
		}
	})
}

// serve prints its address, and takes all requests until its input ends. It gives how many had a signature.
func serve(int, time.Duration) float64 {
	var signed atomic.Int64
	listener := must(net.Listen("tcp", endpoints[0]))
	fmt.Println(listener.Addr())
	go func() {
		check(http.Serve(listener, http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
			if _, err := io.Copy(io.Discard, request.Body); err == nil && request.Header.Get("Webhook-Signature") != "" {
				signed.Add(1)
			}
		})))
	}()
	must(io.Copy(io.Discard, os.Stdin))
	return float64(signed.Load())
}
