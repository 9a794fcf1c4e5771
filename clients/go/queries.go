package coracle

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Batching starts once this many individual queries to one fsm are in flight.
	maxLoneQueries = 2
	// A node serves a batch on one thread. Small batches keep that thread busy while other batches are in transit.
	maxBatchQueries = 16
	// The maximum time that a batch waits for the previous batch, so that a slow query delays only its own batch.
	maxBatchDelay = 5 * time.Millisecond
	// Fewer results than this indicate slow queries, or a node that forwards only four queries to the leader. The rest
	// are then sent individually, which lets the node serve them in parallel.
	minBatchAnswers = 5
	// How long batching is disabled after a batch fails. Nodes of earlier releases do not accept batches.
	batchingPause = time.Second
	linesType     = "application/x-ndjson"
)

// A query is one try of a call to Fsm.Query.
type query struct {
	method, consistency string
	args                []byte
	minIndex            uint64
	deadline            time.Time
	// completion receives the outcome of a batched query. It is closed instead if the query must be sent individually.
	completion chan outcome
	// caller is the context of the call that waits for a batched query.
	caller context.Context
}

func (q *query) lineBytes() int { return len(q.method) + len(" ") + len(q.args) + len("\n") }

// attempt builds a request with this query's consistency, minimum index and deadline.
func (q *query) attempt(f *Fsm, path, contentType string, body []byte) attempt {
	// The /call route also accepts commands, but rejects them if the consistency header is set.
	headers := map[string]string{"Content-Type": contentType, "Coracle-Consistency": q.consistency}
	if q.minIndex > 0 {
		headers["Coracle-Min-Index"] = strconv.FormatUint(q.minIndex, 10)
	}
	a := attempt{method: http.MethodPost, path: f.path + path, body: body, headers: headers, deadline: q.deadline}
	// Route to the leader, except for a stale query, which must work without one.
	if q.consistency != "stale" {
		a.fsm = f.path
	}
	return a
}

// sendAlone sends the query without batching, and retries until it has an outcome or times out.
func (q *query) sendAlone(ctx context.Context, f *Fsm) outcome {
	resp := f.client.sendWithRetries(ctx, q.attempt(f, "/call/"+q.method, "application/json", q.args))
	if resp.problem != nil {
		return outcome{err: resp.problem.err(false)}
	}
	return outcome{reply: resp.body, index: resp.index()}
}

// A queryBatcher batches concurrent queries to one fsm. A batch is sent only after all its queries were called, so
// batching does not weaken consistency. A batch gets one attempt, and retries are sent individually.
type queryBatcher struct {
	mutex sync.Mutex
	// The queries for the next batches. Their callers may have given up.
	queue       []*query
	loneQueries int
	isRunning   bool
	pausedUntil time.Time
}

func (g *queryBatcher) submit(ctx context.Context, f *Fsm, q *query) outcome {
	g.mutex.Lock()
	isBusy := g.isRunning || g.loneQueries >= maxLoneQueries
	// A query that waits for an index is not batched, because it would delay the other queries.
	if isBusy && q.minIndex == 0 && q.lineBytes() <= maxBatchBytes && time.Now().After(g.pausedUntil) {
		q.completion, q.caller = make(chan outcome, 1), ctx
		g.enqueue(f, q)
		g.mutex.Unlock()
		select {
		case o, isAnswered := <-q.completion:
			if isAnswered {
				return o
			}
			return q.sendAlone(ctx, f)
		case <-ctx.Done():
			return outcome{err: cancelled(ctx.Err()).err(false)}
		}
	}
	g.loneQueries++
	g.mutex.Unlock()
	defer func() {
		g.mutex.Lock()
		defer g.mutex.Unlock()
		g.loneQueries--
	}()
	return q.sendAlone(ctx, f)
}

// enqueue adds queries and starts the drain goroutine if needed. The caller must hold the lock.
func (g *queryBatcher) enqueue(f *Fsm, queries ...*query) {
	if g.queue = append(g.queue, queries...); !g.isRunning {
		g.isRunning = true
		go g.drain(f)
	}
}

func (g *queryBatcher) drain(f *Fsm) {
	for {
		// Yield, so that callers that just received a result can join this batch.
		runtime.Gosched()
		batch, isAll := g.take()
		if len(batch) == 0 {
			return
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			g.send(f, batch)
		}()
		if isAll {
			select {
			case <-done:
			case <-time.After(maxBatchDelay):
			}
		}
	}
}

// take removes a batch of queries with the same consistency as the oldest. isAll is true if the queue is then empty.
func (g *queryBatcher) take() (batch []*query, isAll bool) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	size := 0
	g.queue = slices.DeleteFunc(g.queue, func(q *query) bool {
		if len(batch) == maxBatchQueries || size+q.lineBytes() > maxBatchBytes ||
			size > 0 && q.consistency != batch[0].consistency {
			return false
		}
		batch, size = append(batch, q), size+q.lineBytes()
		return true
	})
	g.isRunning = len(batch) > 0
	return batch, len(g.queue) == 0
}

func (g *queryBatcher) send(f *Fsm, batch []*query) {
	var body []byte
	for _, q := range batch {
		body = append(append(append(append(body, q.method...), ' '), q.args...), '\n')
	}
	c, a := f.client, batch[0].attempt(f, "/queries", linesType, body)
	a.deadline = slices.MinFunc(batch, func(a, b *query) int { return a.deadline.Compare(b.deadline) }).deadline
	c.discover(c.lifetime, a.deadline)
	a.endpoint = c.route(a.fsm, false)
	ctx, release := whileAwaited(c.lifetime, batch)
	defer release()
	answered := 0
	if resp := c.send(ctx, a); resp.problem == nil {
		c.nodes.recordLeader(a, resp.number("Coracle-Leader"))
		answered = deliverLines(batch, resp.body)
	}
	rest := batch[answered:]
	g.mutex.Lock()
	defer g.mutex.Unlock()
	if answered == 0 && ctx.Err() == nil {
		g.pausedUntil = time.Now().Add(batchingPause)
	}
	if answered >= minBatchAnswers && len(rest) > 0 {
		g.enqueue(f, rest...)
		// The rest of this batch has waited longest, and goes first.
		slices.SortStableFunc(g.queue, func(a, b *query) int { return a.deadline.Compare(b.deadline) })
		return
	}
	for _, q := range rest {
		close(q.completion)
	}
}

// whileAwaited returns a context that is cancelled once all callers of a batch have cancelled. Without it, callers
// whose deadline is shorter than an attempt would keep using an unresponsive node.
func whileAwaited(parent context.Context, batch []*query) (ctx context.Context, release func()) {
	ctx, cancel := context.WithCancel(parent)
	var gone atomic.Int64
	leave := func() {
		if gone.Add(1) == int64(len(batch)) {
			cancel()
		}
	}
	stops := make([]func() bool, len(batch))
	for at, q := range batch {
		stops[at] = context.AfterFunc(q.caller, leave)
	}
	return ctx, func() {
		for _, stop := range stops {
			stop()
		}
		cancel()
	}
}

// deliverLines passes each result in a response body to its query, and returns the number delivered.
func deliverLines(batch []*query, body []byte) (count int) {
	for text := range bytes.Lines(body) {
		var line struct {
			Line    int
			Index   uint64
			Reply   string
			Bytes   []byte `json:"reply_base64"`
			Problem json.RawMessage
		}
		if count == len(batch) || json.Unmarshal(text, &line) != nil || line.Line != count+1 {
			break
		}
		o := outcome{reply: append(line.Bytes, line.Reply...), index: line.Index}
		if line.Problem != nil {
			p := readProblem(line.Problem, http.StatusOK)
			if p.retryable {
				break
			}
			o = outcome{err: p.err(false)}
		}
		batch[count].completion <- o
		count++
	}
	return count
}
