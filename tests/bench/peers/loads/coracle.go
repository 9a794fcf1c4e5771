//go:build !etcd

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	coracle "coracle.dev/client"
)

const (
	patience = time.Minute
	// Bounded by the fuel and reply size limits of one command.
	eventsAtOnce = 1000
)

var ctx = context.Background()

// machine is the fsm that the variable FSM names: of the plugin probe, of lock for mutex, or of queue for jobs.
type machine struct{ *coracle.Fsm }

func init() {
	loads["refusals"] = refusals
	loads["events"] = events
	loads["jobs"] = jobs
}

func open() machine {
	return machine{must(coracle.Connect(coracle.Options{Endpoints: endpoints, Timeout: patience})).Fsm(os.Getenv("FSM"))}
}

func connect() store { return open() }

func (m machine) put(key, value string) {
	must(m.Command(ctx, "put", struct {
		Key   string `json:"key"`
		Value string `json:"value"`
	}{key, value}, nil))
}

func (m machine) watch(key string) func() {
	watcher := must(m.Watch(ctx, coracle.WatchOptions{Topics: []string{"key/" + key}}))
	return func() { must(watcher.Next()) }
}

func (m machine) mutex() (lock, unlock func()) {
	// A lock of its own for each run, since the last run has ended while one was held.
	name := fmt.Sprint(os.Getpid())
	var token uint64
	lock = func() {
		must(m.Command(ctx, "acquire", map[string]any{"lock": name, "owner": "bench"}, &token, coracle.Wait(patience)))
	}
	return lock, func() { must(m.Command(ctx, "release", map[string]any{"lock": name, "token": token}, nil)) }
}

// refusals returns the rate of commands that change the state, are refused and are rolled back.
func refusals(inFlight int, length time.Duration) float64 {
	m := open()
	return rate(inFlight, length, func(int64) {
		if _, err := m.Command(ctx, "refuse", map[string]int{"n": 1}, nil); !errors.Is(err, coracle.ErrRefused) {
			check(fmt.Errorf("want a refusal, not %v", err))
		}
	})
}

// events returns the seconds needed to emit the events and read them with one watcher.
func events(count int, _ time.Duration) float64 {
	m := open()
	next, began := m.watch("many"), time.Now()
	go func() {
		for left := count; left > 0; left -= eventsAtOnce {
			must(m.Command(ctx, "emit", map[string]any{"topic": "key/many", "data": "x", "times": min(left, eventsAtOnce)}, nil))
		}
	}()
	for range count {
		next()
	}
	return time.Since(began).Seconds()
}

// jobs returns the rate of jobs that pass through a queue. Half as many jobs as workers exist, so workers must wait.
func jobs(workers int, length time.Duration) float64 {
	finished := make(chan struct{})
	for range workers {
		go func() {
			for m := open(); ; finished <- struct{}{} {
				var taken struct {
					Ticket uint64 `json:"ticket"`
				}
				must(m.Command(ctx, "take", struct{}{}, &taken, coracle.Wait(patience)))
				must(m.Command(ctx, "done", taken, nil))
			}
		}()
	}
	m := open()
	return rate(max(1, workers/2), length, func(int64) {
		must(m.Command(ctx, "push", map[string]string{"job": value}, nil))
		<-finished
	})
}
