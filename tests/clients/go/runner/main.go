// Carries out the steps of cases. See tests/runner.rs.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"sync"
	"time"

	coracle "coracle.dev/client"
)

type step struct {
	ID, Count, Skip                       int
	File, Digest                          string
	Config                                map[string]string
	Limits                                map[string]uint64
	Replicas                              int
	Key                                   *string       `json:"idempotency_key"`
	PatienceMs                            time.Duration `json:"patience_ms"`
	Verb, Token, CA, Context              string
	Fsm, Method, Consistency, Text, After string
	Endpoints, Topics, Prefixes           []string
	Args                                  json.RawMessage
	Index                                 *uint64
	TimeoutMs                             time.Duration `json:"timeout_ms"`
	WaitMs                                time.Duration `json:"wait_ms"`
	MinIndex                              uint64        `json:"min_index"`
}

type answer map[string]any

var (
	client  *coracle.Client
	watcher *coracle.Watcher
)

// The narrower kinds come first.
var kinds = []struct {
	name string
	err  error
}{
	{"NotYet", coracle.ErrNotYet}, {"Refused", coracle.ErrRefused}, {"BadCall", coracle.ErrBadCall},
	{"NotApplied", coracle.ErrNotApplied}, {"Unknown", coracle.ErrUnknown}, {"Gap", coracle.ErrGap},
}

func carryOut(ctx context.Context, s step) (_ answer, err error) {
	if s.Verb == "connect" {
		if client != nil {
			client.Close()
		}
		client, err = coracle.Connect(coracle.Options{
			Endpoints: s.Endpoints, Token: s.Token, CA: s.CA, Context: s.Context, Timeout: s.TimeoutMs * time.Millisecond,
		})
		return answer{}, err
	}
	fsm := client.Fsm(s.Fsm)
	var value any
	options := []coracle.Option{coracle.Wait(s.WaitMs * time.Millisecond), coracle.Consistency(s.Consistency), coracle.MinIndex(s.MinIndex)}
	if s.Key != nil {
		options = append(options, coracle.WithIdempotencyKey(*s.Key))
	}
	switch s.Verb {
	case "command":
		index, err := fsm.Command(ctx, s.Method, s.Args, &value, options...)
		return answer{"value": value, "index": index}, err
	case "query":
		index, err := fsm.Query(ctx, s.Method, s.Args, &value, options...)
		return answer{"value": value, "index": index}, err
	case "apply":
		var reply []byte
		if s.Key != nil {
			reply, _, err = fsm.ApplyWithKey(ctx, []byte(s.Text), *s.Key)
		} else {
			reply, _, err = fsm.Apply(ctx, []byte(s.Text))
		}
		return answer{"value": string(reply)}, err
	case "create_fsm":
		options := coracle.FsmOptions{Digest: s.Digest, Config: s.Config, Limits: s.Limits}
		if s.File != "" {
			if options.Plugin, err = os.ReadFile(s.File); err != nil {
				return nil, err
			}
		}
		if s.Replicas > 0 {
			_, err := client.CreateFsmWithReplicas(ctx, s.Fsm, options, s.Replicas)
			return map[string]any{}, err
		}
		info, err := client.CreateFsm(ctx, s.Fsm, options)
		return answer{"name": info.Name, "plugin": info.Plugin}, err
	case "list_fsms":
		fsms, err := client.ListFsms(ctx)
		return answer{"fsms": fsms}, err
	case "remove_fsm":
		return answer{}, client.RemoveFsm(ctx, s.Fsm)
	case "watch":
		if watcher != nil {
			watcher.Close()
		}
		watcher, err = fsm.Watch(ctx, coracle.WatchOptions{
			Topics: s.Topics, Prefixes: s.Prefixes, After: s.After, Index: s.Index,
			Patience: s.PatienceMs * time.Millisecond,
		})
		return answer{}, err
	}
	events := make([]answer, s.Skip+s.Count)
	for at := range events {
		event, err := watcher.Next()
		if err != nil {
			return nil, err
		}
		var data any
		if err := coracle.Unmarshal(event.Data, &data); err != nil {
			return nil, err
		}
		events[at] = answer{"topic": event.Topic, "data": data, "index": event.Index, "time_ms": event.TimeMs, "cursor": event.Cursor}
	}
	return answer{"events": events[s.Skip:]}, nil
}

func failure(err error) answer {
	var e *coracle.Error
	if !errors.As(err, &e) {
		log.Fatal(err)
	}
	told := answer{"error": "CoracleError", "message": e.Error(), "code": e.Code, "reason": e.Reason, "topic": e.Topic}
	for _, kind := range kinds {
		if errors.Is(err, kind.err) {
			told["error"] = kind.name
			break
		}
	}
	return told
}

func main() {
	var writing sync.Mutex
	steps, answers := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var s step
		if err := steps.Decode(&s); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		go func() {
			told, err := carryOut(context.Background(), s)
			if err != nil {
				told = failure(err)
			}
			told["id"] = s.ID
			writing.Lock()
			defer writing.Unlock()
			if err := answers.Encode(told); err != nil {
				log.Fatal(err)
			}
		}()
	}
}
