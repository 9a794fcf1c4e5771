// Loads an etcd cluster through etcd's own client, as `coracle bench` loads Coracle: goroutines that share a connection
// to the leader, each with one request at a time.
//
// Usage: etcd_load put|get CLIENTS SECONDS ENDPOINT...
package main

import (
	"context"
	"fmt"
	"os"
	"sort"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func leader(endpoints []string) *clientv3.Client {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	for _, endpoint := range endpoints {
		client := must(clientv3.New(clientv3.Config{Endpoints: []string{endpoint}}))
		must(client.Put(ctx, "bench", "x"))
		if status := must(client.Status(ctx, endpoint)); status.Leader == status.Header.MemberId {
			return client
		}
		client.Close()
	}
	panic("nobody leads")
}

func main() {
	clients, seconds := must(strconv.Atoi(os.Args[2])), must(strconv.Atoi(os.Args[3]))
	client, value := leader(os.Args[4:]), strings.Repeat("x", 128-len("put k0000 "))
	began, done := time.Now(), make(chan []float64)
	for first := 0; first < clients; first++ {
		go func(key int) {
			var millis []float64
			for ; time.Since(began).Seconds() < float64(seconds); key += clients {
				sent := time.Now()
				if os.Args[1] == "put" {
					must(client.Put(context.Background(), fmt.Sprintf("k%04d", key%10000), value))
				} else {
					must(client.Get(context.Background(), "bench"))
				}
				millis = append(millis, time.Since(sent).Seconds()*1000)
			}
			done <- millis
		}(first)
	}
	var all []float64
	for n := 0; n < clients; n++ {
		all = append(all, <-done...)
	}
	rate := float64(len(all)) / time.Since(began).Seconds()
	sort.Float64s(all)
	fmt.Printf("{\"rate\":%f,\"p50_ms\":%f}\n", rate, all[len(all)/2])
}
