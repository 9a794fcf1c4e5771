// A program as it was written against the Go library and a generated client of 0.2.0. It never changes.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	coracle "coracle.dev/client"
	"coracle.dev/released/jobs"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func byTheLibrary(ctx context.Context, fsm *coracle.Fsm) {
	var ready int
	var stats struct{ Ready int }
	var taken struct{ Job string }
	index := must(fsm.Command(ctx, "push", map[string]any{"job": "a"}, &ready))
	must(fsm.Query(ctx, "stats", nil, &stats, coracle.Consistency("stale"), coracle.MinIndex(index)))
	fmt.Println(ready, stats.Ready)
	must(fsm.Command(ctx, "take", map[string]any{"seconds": 3600}, &taken, coracle.Wait(time.Minute)))
	fmt.Println(taken.Job)
	arguments := map[string]any{"done": map[string]any{"ticket": 9}}
	for _, method := range []string{"take", "done", "nothing"} {
		_, err := fsm.Command(ctx, method, arguments[method], nil, coracle.Wait(50*time.Millisecond))
		var failure *coracle.Error
		switch {
		case !errors.As(err, &failure):
			log.Fatal(err)
		case errors.Is(err, coracle.ErrNotYet):
			fmt.Println(failure.Code, failure.Topic)
		case errors.Is(err, coracle.ErrRefused):
			fmt.Println(failure.Code, failure.Reason)
		case errors.Is(err, coracle.ErrBadCall):
			fmt.Println(failure.Code)
		}
	}
	watcher := must(fsm.Watch(ctx, coracle.WatchOptions{Topics: []string{"ready"}, Index: new(uint64)}))
	defer watcher.Close()
	event := must(watcher.Next())
	fmt.Println(event.Topic, string(event.Data[1:len(event.Data)-1]))
}

func main() {
	ctx, hour := context.Background(), 3600.0
	client := must(coracle.Connect(coracle.Options{Timeout: time.Minute}))
	defer client.Close()
	byTheLibrary(ctx, client.Fsm("jobs"))
	queue := jobs.New(client)
	_, index, err := queue.StatsAt(ctx)
	must(index, err)
	must(queue.Push(ctx, jobs.PushArgs{Job: "b"}))
	taken := must(queue.Take(ctx, jobs.TakeArgs{Seconds: &hour}))
	must(taken, queue.Done(ctx, jobs.DoneArgs{Ticket: taken.Ticket}))
	done := must(queue.WatchDone(ctx, "", coracle.WatchOptions{Index: &index}))
	defer done.Close()
	fmt.Println(must(done.Next()).Data, must(queue.Stats(ctx)).Taken)
}
