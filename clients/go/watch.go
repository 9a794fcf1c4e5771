package coracle

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"net/url"
	"runtime"
	"slices"
	"strconv"
	"time"
)

const (
	// A node that is silent for this long counts as failed. Nodes send a heartbeat every five seconds.
	heartbeatTimeout = 12 * time.Second
	// How long an outage lasts before the first warning. An ordinary failover is shorter, and logs nothing.
	firstWarning = 5 * time.Second
	// The time between two warnings about the same outage.
	warningInterval = time.Minute
	noLimit         = time.Duration(math.MaxInt64)
)

// An Event is an event that a state machine emitted.
type Event struct {
	Topic string          `json:"topic"`
	Data  json.RawMessage `json:"data"`
	// Bytes is set instead of Data if the payload is not JSON.
	Bytes  []byte `json:"data_base64,omitempty"`
	Index  uint64 `json:"index"`
	TimeMs uint64 `json:"time_ms"`
	Cursor string `json:"cursor"`
}

// WatchOptions selects events. By default, a watch receives all future events. An empty topic is an error, and so is a
// selection that is empty although Topics or Prefixes is not nil.
type WatchOptions struct {
	// Topics selects the events on these topics and on those that follow them after a slash. A topic that does not end
	// in a letter or digit, such as "key/", is a prefix.
	Topics []string
	// After resumes the watch after the event with this cursor.
	After string
	// Index starts the watch after this log index, such as the index that a query returned.
	Index *uint64
	// Patience limits how long [Watcher.Next] waits while no node serves the watch. Zero means no limit.
	Patience time.Duration
	// Prefixes also selects the events whose topics begin with one of these.
	Prefixes []string
}

// A Watcher delivers events in order, without gaps or duplicates. Only one goroutine may read from it.
type Watcher struct {
	fsm           *Fsm
	ctx           context.Context
	cancel        context.CancelCauseFunc
	query         url.Values
	endpoint      string
	stream        *exchange
	lines         *bufio.Scanner
	pause         time.Duration
	patience      time.Duration
	hasFirstFrame bool
	err           error
}

var errWatcherClosed = closed.err(false)

// Watch starts a watch, and returns once it is established. The watch lasts until ctx is done, or the watcher is closed
// or garbage collected.
func (f *Fsm) Watch(ctx context.Context, options WatchOptions) (*Watcher, error) {
	query := url.Values{"topic": slices.Clone(options.Topics), "prefix": slices.Clone(options.Prefixes)}
	w := &Watcher{fsm: f, query: query, pause: minBackoff}
	w.patience = cmp.Or(options.Patience, noLimit)
	switch {
	case slices.Contains(options.Topics, ""):
		return nil, badCall("a topic is empty; name a topic, or omit the topics to watch all events")
	case len(options.Topics)+len(options.Prefixes) == 0 && (options.Topics != nil || options.Prefixes != nil):
		return nil, badCall("the selection is empty; leave Topics and Prefixes nil to watch all events")
	case options.After != "" && options.Index != nil:
		return nil, badCall("a watch can have only one starting point: set either After or Index")
	case options.After != "":
		w.query.Set("after", options.After)
	case options.Index != nil:
		w.query.Set("index", strconv.FormatUint(*options.Index, 10))
	}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	subscribers := &f.client.nodes.subscribers
	subscribers.Add(1)
	context.AfterFunc(w.ctx, func() { subscribers.Add(-1) })
	runtime.AddCleanup(w, func(cancel context.CancelCauseFunc) { cancel(errWatcherClosed) }, w.cancel)
	for deadline := time.Now().Add(f.client.timeout); ; {
		// The first frame is a heartbeat that contains the starting cursor.
		_, p := w.step(deadline)
		if p == nil {
			return w, nil
		}
		if err := w.failOver(p, time.Until(deadline)); err != nil {
			w.Close()
			return nil, err
		}
	}
}

// Next returns the next event. While no node answers, Next keeps trying and logs a warning through [log/slog].
// If the outage exceeds [WatchOptions.Patience], the error is an [ErrNotApplied], and another call resumes the watch.
// Any other error is final.
func (w *Watcher) Next() (Event, error) {
	var outageBegan time.Time
	var warnAfter time.Duration
	for w.err == nil {
		isFirst := w.stream == nil
		event, p := w.step(time.Now().Add(w.fsm.client.timeout))
		switch {
		case event != nil:
			return *event, nil
		case p == nil:
			// A first frame does not end the outage, because every new stream might fail right after it.
			if !isFirst {
				outageBegan = time.Time{}
			}
			continue
		case outageBegan.IsZero():
			outageBegan, warnAfter = time.Now(), firstWarning
		}
		outage := time.Since(outageBegan)
		if err := w.failOver(p, w.patience-outage); err != nil {
			return Event{}, err
		}
		if outage >= warnAfter {
			warnAfter = outage + warningInterval
			slog.WarnContext(w.ctx, "no node has served the watch, still trying",
				"fsm", w.fsm.name, "outage", outage.Truncate(time.Second), "error", p.detail)
		}
	}
	return Event{}, w.err
}

// Close ends the watch. Any goroutine may call it. The error is always nil.
func (w *Watcher) Close() error {
	w.cancel(errWatcherClosed)
	return nil
}

// failOver switches to another node. It returns an error if the problem is not retryable or no time is left.
func (w *Watcher) failOver(p *problem, left time.Duration) error {
	c := w.fsm.client
	if w.stream != nil {
		w.stream.close()
		w.stream = nil
	}
	if stopped := c.stopped(w.ctx); stopped != nil {
		if p = stopped; context.Cause(w.ctx) == errWatcherClosed {
			p = closed
		}
	}
	if !p.retryable {
		w.err = p.err(false)
		w.Close()
		return w.err
	}
	c.nodes.markFailed(w.endpoint)
	if left <= w.pause {
		return p.err(false)
	}
	c.sleep(w.ctx, w.pause)
	w.pause = min(2*w.pause, maxBackoff)
	return nil
}

func (w *Watcher) open(deadline time.Time) *problem {
	c := w.fsm.client
	c.discover(w.ctx, deadline)
	w.endpoint = c.route(w.fsm.path, false)
	path := w.fsm.path + "/watch?" + w.query.Encode()
	opened, p := c.open(w.ctx, attempt{endpoint: w.endpoint, path: path, deadline: deadline})
	if p != nil {
		return p
	}
	if opened.StatusCode != http.StatusOK {
		return cmp.Or(opened.finish(1).problem, noResponse("%s did not send an event stream", w.endpoint))
	}
	// Release the stream on cancellation, because the caller may close the watcher and never call Next again.
	detach, end := context.AfterFunc(w.ctx, opened.end), opened.end
	opened.end = func() {
		detach()
		end()
	}
	w.stream, w.lines, w.hasFirstFrame = opened, bufio.NewScanner(heartbeatReader{opened, &w.hasFirstFrame}), false
	w.lines.Buffer(nil, maxReplyBytes)
	return nil
}

// heartbeatReader aborts a stream that is silent for heartbeatTimeout. Time spent outside Read does not count.
type heartbeatReader struct {
	*exchange
	// Until the first frame is complete, the attempt's timeout applies instead.
	hasFirstFrame *bool
}

func (p heartbeatReader) Read(buffer []byte) (int, error) {
	if *p.hasFirstFrame {
		p.timer.Reset(heartbeatTimeout)
		defer p.timer.Stop()
	}
	return p.Body.Read(buffer)
}

// step reads one frame, and returns its event if it has one. deadline applies only to opening a new stream.
func (w *Watcher) step(deadline time.Time) (*Event, *problem) {
	if p := w.fsm.client.stopped(w.ctx); p != nil {
		return nil, p
	}
	if w.stream == nil {
		if p := w.open(deadline); p != nil {
			return nil, p
		}
	}
	var id, name string
	var data []byte
	for {
		if !w.lines.Scan() {
			return nil, noResponse("the event stream from %s was interrupted", w.endpoint)
		}
		field, value, _ := bytes.Cut(w.lines.Bytes(), []byte(": "))
		if len(w.lines.Bytes()) == 0 {
			break
		}
		switch string(field) {
		case "id":
			id = string(value)
		case "event":
			name = string(value)
		case "data":
			data = bytes.Clone(value)
		}
	}
	var event *Event
	if name == "problem" {
		return nil, readProblem(data, http.StatusOK)
	} else if name == "" && data != nil {
		if err := json.Unmarshal(data, &event); err != nil {
			return nil, &problem{code: "bad-reply",
				detail: fmt.Sprintf("%s sent an invalid event: %v", w.endpoint, err)}
		}
	}
	if id != "" {
		w.query.Del("index")
		w.query.Set("after", id)
		// A first frame does not reset the backoff, because every new stream might fail right after it.
		if w.hasFirstFrame {
			w.pause = minBackoff
		} else {
			w.stream.timer.Stop()
		}
		w.hasFirstFrame = true
	}
	return event, nil
}
