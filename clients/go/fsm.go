package coracle

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Fsm has the methods and events of one fsm. Several goroutines may use it at once.
type Fsm struct {
	client *Client
	name   string
	path   string
	// Commands that wait have a lane of their own, since they may hold it through an outage.
	lane, waiting *lane
	queries       gatherer
}

// Option changes one call.
type Option func(*callOptions)

type callOptions struct {
	wait        time.Duration
	consistency string
	minIndex    uint64
	key         *string
}

const (
	keyHeader   = "Idempotency-Key"
	maxKeyBytes = 128
)

// WithIdempotencyKey has a command applied once, however often the same caller sends it with this key, from any
// process. So it is the remedy for [ErrUnknown]. A key has 1 to 128 visible ASCII characters.
func WithIdempotencyKey(key string) Option { return func(o *callOptions) { o.key = &key } }

// Wait has a call wait for so long if its method says "not yet", or if no node can serve it.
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
// and result is a pointer as for [Unmarshal]. Both may be nil.
func (f *Fsm) Command(ctx context.Context, method string, args, result any, options ...Option) (uint64, error) {
	body, err := encoded(method, args)
	if err != nil {
		return 0, err
	}
	all := gathered(options)
	command, w := slices.Concat([]byte(method), []byte(" "), body), newWaiter(f, all.wait)
	defer w.leave()
	for {
		var o outcome
		switch {
		case all.key != nil:
			o = f.applyWithKey(ctx, command, *all.key, w.until)
		case all.wait > 0:
			o = f.waiting.apply(ctx, command, w.until)
		default:
			o = f.lane.apply(ctx, command, w.until)
		}
		if o.err == nil {
			return o.index, decode(o.reply, o.index, result)
		}
		if all.key != nil || !w.woken(ctx, o.err) {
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
	w := newWaiter(f, all.wait)
	defer w.leave()
	for {
		q := &query{method: method, args: body, consistency: cmp.Or(all.consistency, "linearizable"), minIndex: all.minIndex}
		if q.deadline = time.Now().Add(f.client.timeout); w.until.After(q.deadline) {
			q.deadline = w.until
		}
		o := f.queries.ask(ctx, f, q)
		if o.err == nil {
			return o.index, decode(o.reply, o.index, result)
		}
		if !w.woken(ctx, o.err) {
			return 0, o.err
		}
	}
}

// Apply sends a command to a machine without methods, exactly once.
func (f *Fsm) Apply(ctx context.Context, command []byte) (reply []byte, index uint64, err error) {
	// A copy, since it may be sent again after its caller has given up.
	o := f.lane.apply(ctx, bytes.Clone(command), time.Time{})
	return o.reply, o.index, o.err
}

// ApplyWithKey is [Fsm.Apply] with a key, as for [WithIdempotencyKey].
func (f *Fsm) ApplyWithKey(ctx context.Context, command []byte, key string) (reply []byte, index uint64, err error) {
	o := f.applyWithKey(ctx, bytes.Clone(command), key, time.Time{})
	return o.reply, o.index, o.err
}

func (f *Fsm) applyWithKey(ctx context.Context, command []byte, key string, until time.Time) outcome {
	if key == "" || len(key) > maxKeyBytes || strings.ContainsFunc(key, func(r rune) bool { return r < '!' || r > '~' }) {
		return outcome{err: badCall("the idempotency key is %.140q: want 1 to %d visible ASCII characters", key, maxKeyBytes)}
	}
	heard := f.client.repeat(ctx, attempt{
		method:   http.MethodPost,
		path:     f.path + "/apply",
		fsm:      f.path,
		body:     command,
		headers:  map[string]string{"Content-Type": "application/octet-stream", keyHeader: key},
		deadline: f.client.deadline(until),
		until:    until,
	})
	if p := heard.problem; p != nil {
		return outcome{index: p.index, err: p.err(heard.inDoubt)}
	}
	return outcome{reply: heard.body, index: heard.index()}
}

func encoded(method string, args any) ([]byte, error) {
	isOdd := func(r rune) bool {
		return r != '_' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
	}
	if method == "" || strings.ContainsFunc(method, isOdd) {
		return nil, badCall("%q is no name of a method", method)
	}
	body, err := Marshal(args)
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
	if err := Unmarshal(reply, result); err != nil {
		message := fmt.Sprintf("the call has succeeded, but %.80q does not fit %T: %v", reply, result, err)
		return &Error{Code: "bad-reply", Message: message, Index: index}
	}
	return nil
}
