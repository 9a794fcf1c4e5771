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

// Fsm is a handle to one replicated state machine. It is safe for concurrent use.
type Fsm struct {
	client *Client
	name   string
	path   string
	// Commands with the Wait option use a separate lane, because they may block it for the length of an outage.
	lane, waiting *lane
	queries       queryBatcher
}

// An Option configures one call.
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

// WithIdempotencyKey ensures that a command is applied only once, however often the same caller sends it with this key,
// from any process. That makes it safe to retry after [ErrUnknown]. A key has 1 to 128 visible ASCII characters.
func WithIdempotencyKey(key string) Option { return func(o *callOptions) { o.key = &key } }

// Wait makes a call wait for up to d while its method responds "not yet" or no node is available.
func Wait(d time.Duration) Option { return func(o *callOptions) { o.wait = d } }

// Consistency sets a query's consistency level: "linearizable" (the default), "leader", "lease" or "stale".
func Consistency(level string) Option { return func(o *callOptions) { o.consistency = level } }

// MinIndex delays a query until the node has applied this log index.
func MinIndex(index uint64) Option { return func(o *callOptions) { o.minIndex = index } }

func applyOptions(options []Option) callOptions {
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

// Command calls a command exactly once and returns its log index. args is a struct or map of named arguments, and
// result is a pointer as for [Unmarshal]. Both may be nil.
func (f *Fsm) Command(ctx context.Context, method string, args, result any, options ...Option) (uint64, error) {
	body, err := encodeArgs(method, args)
	if err != nil {
		return 0, err
	}
	all := applyOptions(options)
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
		if all.key != nil || !w.waitForRetry(ctx, o.err) {
			return o.index, o.err
		}
	}
}

// Query calls a query and returns the log index of the state that it read. args and result are as for [Fsm.Command].
func (f *Fsm) Query(ctx context.Context, method string, args, result any, options ...Option) (uint64, error) {
	body, err := encodeArgs(method, args)
	if err != nil {
		return 0, err
	}
	all := applyOptions(options)
	w := newWaiter(f, all.wait)
	defer w.leave()
	for {
		q := &query{
			method: method, args: body, consistency: cmp.Or(all.consistency, "linearizable"), minIndex: all.minIndex,
		}
		if q.deadline = time.Now().Add(f.client.timeout); w.until.After(q.deadline) {
			q.deadline = w.until
		}
		o := f.queries.submit(ctx, f, q)
		if o.err == nil {
			return o.index, decode(o.reply, o.index, result)
		}
		if !w.waitForRetry(ctx, o.err) {
			return 0, o.err
		}
	}
}

// Apply sends a command to a machine without methods, exactly once.
func (f *Fsm) Apply(ctx context.Context, command []byte) (reply []byte, index uint64, err error) {
	// Copy the command, because the lane may resend it after this call has been cancelled.
	o := f.lane.apply(ctx, bytes.Clone(command), time.Time{})
	return o.reply, o.index, o.err
}

// ApplyWithKey is like [Fsm.Apply], but with an idempotency key. See [WithIdempotencyKey].
func (f *Fsm) ApplyWithKey(ctx context.Context, command []byte, key string) (reply []byte, index uint64, err error) {
	o := f.applyWithKey(ctx, bytes.Clone(command), key, time.Time{})
	return o.reply, o.index, o.err
}

func (f *Fsm) applyWithKey(ctx context.Context, command []byte, key string, until time.Time) outcome {
	if key == "" || len(key) > maxKeyBytes ||
		strings.ContainsFunc(key, func(r rune) bool { return r < '!' || r > '~' }) {
		return outcome{err: badCall("invalid idempotency key %.140q: expected 1 to %d visible ASCII characters",
			key, maxKeyBytes)}
	}
	resp := f.client.sendWithRetries(ctx, attempt{
		method:   http.MethodPost,
		path:     f.path + "/apply",
		fsm:      f.path,
		body:     command,
		headers:  map[string]string{"Content-Type": "application/octet-stream", keyHeader: key},
		deadline: f.client.deadline(until),
		until:    until,
	})
	if p := resp.problem; p != nil {
		return outcome{index: p.index, err: p.err(resp.inDoubt)}
	}
	return outcome{reply: resp.body, index: resp.index()}
}

func encodeArgs(method string, args any) ([]byte, error) {
	isInvalid := func(r rune) bool {
		return r != '_' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
	}
	if method == "" || strings.ContainsFunc(method, isInvalid) {
		return nil, badCall("%q is not a valid method name", method)
	}
	body, err := Marshal(args)
	switch {
	case err != nil:
		return nil, badCall("cannot encode the arguments of %s: %v", method, err)
	case string(body) == "null":
		return []byte("{}"), nil
	case body[0] != '{':
		return nil, badCall("invalid arguments for %s: expected a struct or map of named arguments, not %T",
			method, args)
	}
	return body, nil
}

func decode(reply []byte, index uint64, result any) error {
	if result == nil {
		return nil
	}
	if err := Unmarshal(reply, result); err != nil {
		message := fmt.Sprintf("the call succeeded, but its result %.80q cannot be decoded into %T: %v",
			reply, result, err)
		return &Error{Code: "bad-reply", Message: message, Index: index}
	}
	return nil
}
