// What only Go has, on the fsm `probe`. It takes the token. See tests/habits.rs.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"runtime"
	"strings"
	"sync"
	"time"

	coracle "coracle.dev/client"
)

const patience = time.Minute

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func add(ctx context.Context, probe *coracle.Fsm) (total int, err error) {
	_, err = probe.Command(ctx, "add", map[string]int{"n": 1}, &total)
	return total, err
}

// cancelled calls are applied only if they are told that they may be, and give no other call their answer.
func cancelled(probe *coracle.Fsm) {
	var calls sync.WaitGroup
	var mutex sync.Mutex
	answers, unknown := map[int]bool{}, 0
	for at := range 500 {
		calls.Add(1)
		go func() {
			defer calls.Done()
			ctx, cancel := context.WithTimeout(context.Background(), time.Duration(at*at)*time.Microsecond)
			defer cancel()
			total, err := add(ctx, probe)
			mutex.Lock()
			defer mutex.Unlock()
			switch {
			case errors.Is(err, coracle.ErrUnknown):
				unknown++
			case err == nil && !answers[total]:
				answers[total] = true
			case !errors.Is(err, coracle.ErrNotApplied) || !errors.Is(err, context.DeadlineExceeded):
				log.Fatalf("a call has got %d, %v", total, err)
			}
		}()
	}
	calls.Wait()
	total, err := add(context.Background(), probe)
	check(err)
	if applied := total - 1; applied < len(answers) || applied > len(answers)+unknown {
		log.Fatalf("%d calls are applied, of %d that were answered and %d unknown", applied, len(answers), unknown)
	}
}

func main() {
	before := runtime.NumGoroutine()
	client, err := coracle.Connect(coracle.Options{Timeout: patience})
	check(err)
	if strings.Contains(fmt.Sprintf("%v %+v %#v", client, client, client), os.Args[1]) {
		log.Fatal("a client that is logged shows its token")
	}
	probe := client.Fsm("probe")
	cancelled(probe)

	_, err = probe.Watch(context.Background(), coracle.WatchOptions{})
	check(err)
	client.Close()
	for deadline := time.Now().Add(patience); runtime.NumGoroutine() > before; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			log.Fatalf("%d goroutines outlast the client", runtime.NumGoroutine()-before)
		}
	}
}
