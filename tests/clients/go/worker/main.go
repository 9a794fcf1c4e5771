// Works at the queue `jobs` in so many goroutines, and reports each step. See tests/queue.rs.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	coracle "coracle.dev/client"
)

func work(ctx context.Context, jobs *coracle.Fsm) {
	for {
		var taken struct {
			Job    string
			Ticket uint64
		}
		_, err := jobs.Command(ctx, "take", map[string]any{"seconds": 10}, &taken, coracle.Wait(time.Minute))
		if errors.Is(err, coracle.ErrNotYet) || errors.Is(err, coracle.ErrNotApplied) || errors.Is(err, coracle.ErrUnknown) {
			continue
		} else if err != nil {
			log.Fatal(err)
		}
		fmt.Println("taken", taken.Job, taken.Ticket)
		switch _, err := jobs.Command(ctx, "done", map[string]any{"ticket": taken.Ticket}, nil); {
		case err == nil:
			fmt.Println("done", taken.Job, taken.Ticket)
		case errors.Is(err, coracle.ErrRefused), errors.Is(err, coracle.ErrNotApplied):
			fmt.Println("failed", taken.Job, taken.Ticket)
		case errors.Is(err, coracle.ErrUnknown):
			fmt.Println("unknown", taken.Job, taken.Ticket)
		default:
			log.Fatal(err)
		}
	}
}

func main() {
	count, err := strconv.Atoi(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	client, err := coracle.Connect(coracle.Options{})
	if err != nil {
		log.Fatal(err)
	}
	for range count - 1 {
		go work(context.Background(), client.Fsm("jobs"))
	}
	work(context.Background(), client.Fsm("jobs"))
}
