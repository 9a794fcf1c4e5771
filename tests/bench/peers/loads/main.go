// The same loads for Coracle and, with the tag etcd, for etcd. It prints one number.
//
// Usage: loads LOAD COUNT SECONDS ENDPOINT...
package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// The pause between watched writes, so that each write finds the nodes idle.
	rest           = time.Millisecond
	connectsAtOnce = 64
)

var (
	value     = strings.Repeat("x", 128)
	endpoints []string
	loads     = map[string]func(count int, length time.Duration) float64{
		"calls":     calls,
		"watch":     watch,
		"handovers": handovers,
	}
)

// store is one client, with connections of its own.
type store interface {
	put(key, value string)
	// watch starts a watch, and returns a function that waits for the next change of the key.
	watch(key string) (next func())
	// mutex gives the same lock to all clients.
	mutex() (lock, unlock func())
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// rate returns the calls per second of concurrent goroutines, each with one call in flight.
func rate(goroutines int, length time.Duration, call func(number int64)) float64 {
	call(0)
	var made atomic.Int64
	var all sync.WaitGroup
	began := time.Now()
	for n := 0; n < goroutines; n++ {
		all.Add(1)
		go func() {
			defer all.Done()
			for time.Since(began) < length {
				call(made.Add(1))
			}
		}()
	}
	all.Wait()
	return float64(made.Load()) / time.Since(began).Seconds()
}

func calls(inFlight int, length time.Duration) float64 {
	client := connect()
	return rate(inFlight, length, func(number int64) { client.put(fmt.Sprintf("k%04d", number%10000), value) })
}

// watch returns the p99 latency in milliseconds from a write to each watcher. One write is in flight at a time.
func watch(watchers int, length time.Duration) float64 {
	writer, heard := connect(), make(chan time.Time, watchers)
	var begun sync.WaitGroup
	begun.Add(watchers)
	connecting := make(chan struct{}, connectsAtOnce)
	for n := 0; n < watchers; n++ {
		connecting <- struct{}{}
		go func() {
			next := connect().watch("watched")
			<-connecting
			begun.Done()
			for {
				next()
				heard <- time.Now()
			}
		}()
	}
	begun.Wait()
	write := func() (millis []float64) {
		sent := time.Now()
		writer.put("watched", value)
		for n := 0; n < watchers; n++ {
			millis = append(millis, (<-heard).Sub(sent).Seconds()*1000)
		}
		time.Sleep(rest)
		return millis
	}
	// The first one opens a session.
	write()
	var all []float64
	for began := time.Now(); time.Since(began) < length; {
		all = append(all, write()...)
	}
	slices.Sort(all)
	return all[len(all)*99/100]
}

// handovers returns how many times per second the lock passes to another client.
func handovers(clients int, length time.Duration) float64 {
	var holders, count atomic.Int64
	// The last holder asks again only when another has the lock, or it would take it back before any waiter is woken.
	var last atomic.Pointer[chan struct{}]
	var ready sync.WaitGroup
	ready.Add(clients)
	for n := 0; n < clients; n++ {
		lock, unlock := connect().mutex()
		go func() {
			ready.Done()
			ready.Wait()
			for {
				lock()
				if holders.Add(1) != 1 {
					check(fmt.Errorf("two clients hold the lock"))
				}
				taken := make(chan struct{})
				if before := last.Swap(&taken); before != nil {
					close(*before)
				}
				count.Add(1)
				holders.Add(-1)
				unlock()
				<-taken
			}
		}()
	}
	// Let all clients open their sessions and start waiting.
	time.Sleep(length / 4)
	began, before := time.Now(), count.Load()
	time.Sleep(length)
	return float64(count.Load()-before) / time.Since(began).Seconds()
}

func main() {
	if len(os.Args) < 5 || loads[os.Args[1]] == nil {
		check(fmt.Errorf("want a load, a count, seconds and endpoints, not %q", os.Args[1:]))
	}
	endpoints = os.Args[4:]
	fmt.Println(loads[os.Args[1]](must(strconv.Atoi(os.Args[2])), must(time.ParseDuration(os.Args[3]+"s"))))
}
