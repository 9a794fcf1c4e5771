package coracle

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Fsm has the methods and events of one fsm. Several goroutines may use it at once.
type Fsm struct {
	client *Client
	path   string
	lane   lane
}

// Option changes one call.
type Option func(*callOptions)

type callOptions struct {
	wait        time.Duration
	consistency string
	minIndex    uint64
}

// Wait has a command wait for so long if its method says "not yet".
func Wait(d time.Duration) Option { return func(o *callOptions) { o.wait = d } }

// Consistency says how fresh a query's answer must be: "linearizable" (the default), "leader", "lease" or "stale".
func Consistency(level string) Option { return func(o *callOptions) { o.consistency = level } }

// MinIndex has a query answered only once this log index is applied.
func MinIndex(index uint64) Option { return func(o *callOptions) { o.minIndex = index } }

func gathered(options []Option) callOptions {
	if len(options) == 0 {
		// Otherwise every call would allocate.
		return callOptions{}
	}
	var all callOptions
	for _, option := range options {
		option(&all)
	}
	return all
}

// Command calls a command exactly once, and gives its log index. args is a struct or map with the arguments by name,
// and result is a pointer as for [json.Unmarshal]. Both may be nil.
func (f *Fsm) Command(ctx context.Context, method string, args, result any, options ...Option) (uint64, error) {
	body, err := encoded(method, args)
	if err != nil {
		return 0, err
	}
	command, w := slices.Concat([]byte(method), []byte(" "), body), newWaiter(f, gathered(options).wait)
	for {
		o := f.lane.apply(ctx, command)
		if o.err == nil {
			return o.index, decode(o.reply, o.index, result)
		}
		if e, ok := o.err.(*Error); !ok || e.kind != ErrNotYet || !w.woken(ctx, e) {
			return o.index, o.err
		}
	}
}

// Query calls a query, and gives the log index that it has seen. args and result are as for [Fsm.Command].
func (f *Fsm) Query(ctx context.Context, method string, args, result any, options ...Option) (uint64, error) {
	body, err := encoded(method, args)
	if err != nil {
		return 0, err
	}
	all := gathered(options)
	// The route takes commands too, but none with a consistency.
	headers := map[string]string{"Content-Type": "application/json", "Coracle-Consistency": cmp.Or(all.consistency, "linearizable")}
	if all.minIndex > 0 {
		headers["Coracle-Min-Index"] = strconv.FormatUint(all.minIndex, 10)
	}
	deadline := time.Now().Add(f.client.timeout)
	heard, err := f.client.read(ctx, attempt{path: f.path + "/call/" + method, body: body, headers: headers, deadline: deadline})
	if err != nil {
		return 0, err
	}
	// Without the header it is 0, which no entry has.
	index, _ := strconv.ParseUint(heard.header.Get("Coracle-Index"), 10, 64)
	return index, decode(heard.body, index, result)
}

// Apply sends a command to a machine without methods, exactly once.
func (f *Fsm) Apply(ctx context.Context, command []byte) (reply []byte, index uint64, err error) {
	// A copy, since it may be sent again after its caller has given up.
	o := f.lane.apply(ctx, bytes.Clone(command))
	return o.reply, o.index, o.err
}

func encoded(method string, args any) ([]byte, error) {
	isOdd := func(r rune) bool {
		return r != '_' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
	}
	if method == "" || strings.ContainsFunc(method, isOdd) {
		return nil, badCall("%q is no name of a method", method)
	}
	body, err := json.Marshal(args)
	switch {
	case err != nil:
		return nil, badCall("the arguments of %s: %v", method, err)
	case string(body) == "null":
		return []byte("{}"), nil
	case body[0] != '{':
		return nil, badCall("the arguments of %s: want a struct or map with their names, not %T", method, args)
	}
	return body, nil
}

func decode(reply []byte, index uint64, result any) error {
	if result == nil {
		return nil
	}
	if err := json.Unmarshal(reply, result); err != nil {
		message := fmt.Sprintf("the call has succeeded, but %.80q does not fit %T: %v", reply, result, err)
		return &Error{Code: "bad-reply", Message: message, Index: index}
	}
	return nil
}
