// Package coracle calls and watches the state machines of a Coracle cluster.
package coracle

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"weak"
)

const (
	minBackoff     = 20 * time.Millisecond
	maxBackoff     = 500 * time.Millisecond
	connectTimeout = 2 * time.Second
	// Each attempt gets a fraction of the timeout, so that an unresponsive node cannot consume all of it.
	attemptShare = 3
	minAttempt   = time.Second
	maxAttempt   = 5 * time.Minute
	// The node's timeout is shorter than the client's by this margin, so that its response can still arrive.
	grace = 500 * time.Millisecond
	// A node counts as failed if the caller cancels after waiting at least this long. Otherwise, callers whose deadline
	// is shorter than an attempt would never switch to another node.
	slowAttempt = 50 * time.Millisecond
	// The maximum number of idle connections for each node.
	maxIdle = 256
	// How long an idle connection is kept. A firewall may drop it silently, which would cost a failed attempt.
	idleTimeout = 4 * time.Second
	// The maximum time for which a node holds one request.
	maxNodeWait = 10 * time.Minute
	// An upper bound on the size of a reply, including base64 encoding.
	maxReplyBytes = 32 << 20
)

// A Client connects to a cluster. Share one Client among goroutines, because it batches concurrent calls.
type Client struct {
	settings
	// unpooled opens a new connection for each long attempt, which must not be wasted on a dead pooled connection.
	transport, unpooled *http.Transport
	nodes               *nodes
	// lifetime is cancelled by Close.
	lifetime context.Context
	end      context.CancelFunc
	fsms     sync.Map
}

// Connect creates a client from the options, the environment variables or the selected context. It does not contact any
// node.
func Connect(options Options) (*Client, error) {
	found, err := findSettings(options)
	if err != nil {
		return nil, err
	}
	c := &Client{settings: found, nodes: newNodes(found.endpoints)}
	c.lifetime, c.end = context.WithCancel(context.Background())
	c.transport = &http.Transport{
		DialContext:         dial,
		TLSClientConfig:     &tls.Config{RootCAs: found.roots, MinVersion: tls.VersionTLS13},
		TLSHandshakeTimeout: connectTimeout,
		MaxIdleConnsPerHost: maxIdle,
		IdleConnTimeout:     idleTimeout,
		DisableCompression:  true,
	}
	c.unpooled = c.transport.Clone()
	c.unpooled.DisableKeepAlives = true
	maintainLater(weak.Make(c))
	return c, nil
}

// maintainLater periodically refreshes the member list and evicts idle Fsm handles, until the client is closed or
// garbage collected.
func maintainLater(client weak.Pointer[Client]) {
	time.AfterFunc(membersInterval, func() {
		c := client.Value()
		if c == nil || c.lifetime.Err() != nil {
			return
		}
		c.pollMembers()
		c.fsms.Range(func(name, fsm any) bool {
			// An evicted handle remains usable by callers that still hold it.
			if handle := fsm.(*Fsm); handle.lane.isIdle() && handle.waiting.isIdle() {
				c.fsms.Delete(name)
			}
			return true
		})
		maintainLater(client)
	})
}

// Fsm returns a handle for calling and watching the replicated state machine with this name.
func (c *Client) Fsm(name string) *Fsm {
	if fsm, ok := c.fsms.Load(name); ok {
		return fsm.(*Fsm)
	}
	path := fsmPath(name)
	newLane := func() *lane { return &lane{client: c, fsm: path, path: path + "/apply", used: time.Now()} }
	fsm, _ := c.fsms.LoadOrStore(name, &Fsm{client: c, name: name, path: path, lane: newLane(), waiting: newLane()})
	return fsm.(*Fsm)
}

func fsmPath(name string) string { return "/v1/fsms/" + url.PathEscape(name) }

// Close cancels all calls and watches in progress. It always returns nil.
func (c *Client) Close() error {
	c.end()
	c.transport.CloseIdleConnections()
	return nil
}

// attempt is one request to one node.
type attempt struct {
	endpoint, path string
	// The URL path of the fsm whose leader should receive the request.
	fsm string
	// The HTTP method. The default is GET.
	method   string
	body     []byte
	headers  map[string]string
	deadline time.Time
	// How long the node may hold the request in a long poll.
	held time.Duration
	// The maximum number of replies in the response, if more than one.
	replies int
	// The time until which the node itself retries a command that returns "not yet".
	until time.Time
	// Whether the operation is slow, so that failing over to another node would restart the work.
	isLong bool
}

// An exchange is a response whose headers have arrived. It is aborted when its timer fires, the caller cancels, or the
// client is closed.
type exchange struct {
	*http.Response
	timer *time.Timer
	end   func()
}

// An attemptResult is the response to an attempt. After an error, it also contains whatever was received.
type attemptResult struct {
	status  int
	header  http.Header
	body    []byte
	problem *problem
	// Whether any attempt may have taken effect, regardless of the error from the last attempt.
	inDoubt bool
}

// number parses a numeric header. It returns 0, which is never a node ID or log index, if the header is missing.
func (a attemptResult) number(header string) uint64 {
	number, _ := strconv.ParseUint(a.header.Get(header), 10, 64)
	return number
}

func (a attemptResult) index() uint64 { return a.number("Coracle-Index") }

// isRelayed reports whether the response has a header that proxies add and nodes never send.
func (a attemptResult) isRelayed() bool {
	return a.header.Get("Server") != "" || a.header.Get("Via") != ""
}

func duration(d time.Duration) string {
	return fmt.Sprintf("%dms", max(1, d.Milliseconds()))
}

// stopped returns a problem if the client is closed or ctx is done, and nil otherwise.
func (c *Client) stopped(ctx context.Context) *problem {
	if c.lifetime.Err() != nil {
		return closed
	}
	if err := ctx.Err(); err != nil {
		return cancelled(err)
	}
	return nil
}

func (c *Client) sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	case <-c.lifetime.Done():
	}
}

func (c *Client) open(ctx context.Context, a attempt) (*exchange, *problem) {
	if p := c.stopped(ctx); p != nil {
		return nil, p
	}
	limit := max(0, min(max(c.timeout/attemptShare, minAttempt), maxAttempt, time.Until(a.deadline)))
	transport, timeout := c.transport, min(a.held+limit, time.Until(a.deadline))+grace
	if a.isLong {
		transport, limit, timeout = c.unpooled, maxAttempt, maxAttempt+grace
	}
	var isConnected, isReused atomic.Bool
	live, cancel := context.WithCancel(ctx)
	timer, detach := time.AfterFunc(timeout, cancel), context.AfterFunc(c.lifetime, cancel)
	end := func() {
		timer.Stop()
		detach()
		cancel()
	}
	traced := httptrace.WithClientTrace(live, &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) {
			isConnected.Store(true)
			isReused.Store(info.Reused)
		},
	})
	request, err := http.NewRequestWithContext(traced, cmp.Or(a.method, http.MethodGet), a.endpoint+a.path,
		bytes.NewReader(a.body))
	var response *http.Response
	if err == nil {
		request.Header.Set("Coracle-Timeout", duration(limit))
		if token := c.token(); token != "" {
			request.Header.Set("Authorization", "Bearer "+token)
		}
		for name, value := range a.headers {
			request.Header.Set(name, value)
		}
		if key := a.headers[keyHeader]; key != "" {
			// With the canonical header name, net/http would retry by itself and hide that a response was lost.
			request.Header.Del(keyHeader)
			request.Header[strings.ToLower(keyHeader)] = []string{key}
		}
		response, err = transport.RoundTrip(request)
	}
	if err == nil {
		return &exchange{response, timer, end}, nil
	}
	end()
	if isReused.Load() && ctx.Err() == nil {
		// The other pooled connections may be dead too, and each would cost an attempt.
		transport.CloseIdleConnections()
	}
	if isConnected.Load() {
		return nil, noResponse("%s did not respond: %v", a.endpoint, err)
	}
	return nil, &problem{code: "unreachable", detail: fmt.Sprintf("%s cannot be reached: %v", a.endpoint, err),
		retryable: true}
}

func (e *exchange) close() {
	e.Body.Close()
	e.end()
}

// finish reads the response body and closes the exchange.
func (e *exchange) finish(replies int) attemptResult {
	defer e.close()
	body, err := io.ReadAll(http.MaxBytesReader(nil, e.Body, maxReplyBytes*int64(max(1, replies))))
	resp := attemptResult{status: e.StatusCode, header: e.Header, body: body}
	if err != nil {
		resp.problem = noResponse("the response from %s was interrupted: %v", e.Request.URL.Host, err)
	} else if e.StatusCode != http.StatusOK && e.StatusCode != http.StatusCreated {
		resp.problem = readProblem(body, e.StatusCode)
	}
	return resp
}

// send makes one attempt. After a retryable error, it selects another node for the next attempt.
func (c *Client) send(ctx context.Context, a attempt) (resp attemptResult) {
	began := time.Now()
	if opened, p := c.open(ctx, a); p != nil {
		resp.problem = p
	} else {
		resp = opened.finish(a.replies)
	}
	isSlow := a.held == 0 && time.Since(began) >= slowAttempt
	if resp.problem != nil && resp.problem.retryable && (isSlow || ctx.Err() == nil) {
		c.nodes.markFailed(a.endpoint)
	}
	return resp
}

// sendWithRetries sends an idempotent request until it succeeds, fails permanently or times out.
func (c *Client) sendWithRetries(ctx context.Context, a attempt) attemptResult {
	inDoubt, longDeadline := false, time.Now().Add(maxAttempt)
	for pause := minBackoff; ; pause = min(2*pause, maxBackoff) {
		c.discover(ctx, a.deadline)
		a.endpoint = c.route(a.fsm, false)
		if !a.until.IsZero() {
			// When its wait expires, a node records "not yet" as the outcome for the idempotency key. So send the full
			// remaining time, but abandon the attempt after waitSlice in case the node has failed.
			rest := max(0, time.Until(a.until))
			a.headers["Coracle-Wait"], a.held = duration(min(rest, maxNodeWait)), min(rest, waitSlice)
		}
		resp := c.send(ctx, a)
		// A proxy may send its own page with status 200. A node's reply to a call always has a log index.
		if resp.problem == nil && a.method == http.MethodPost && resp.header.Get("Coracle-Index") == "" {
			resp.problem = readProblem(resp.body, resp.status)
			c.nodes.markFailed(a.endpoint)
		}
		p := resp.problem
		if p == nil {
			c.nodes.recordLeader(a, resp.number("Coracle-Leader"))
			return resp
		}
		// The problem for a closed client is shared among goroutines. It has no response, so it is never modified here.
		if p.index == 0 && resp.index() > 0 {
			p.index = resp.index()
		}
		isSettled := !p.retryable && (p.index > 0 || p.code == "key-reused")
		// A proxy may have tried another node first, and reports only the last node's response.
		inDoubt = p.unknown || !isSettled && (inDoubt || p.retryable && resp.isRelayed())
		if a.isLong && inDoubt {
			a.deadline = longDeadline
		}
		if !p.retryable || time.Until(a.deadline) <= pause {
			resp.inDoubt = inDoubt
			return resp
		}
		c.sleep(ctx, pause)
	}
}

// deadline returns the deadline of a call that starts now and may wait until the given time.
func (c *Client) deadline(until time.Time) time.Time {
	if now := time.Now(); until.Before(now) {
		until = now
	}
	return until.Add(c.timeout)
}
