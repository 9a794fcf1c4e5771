// Package coracle calls and watches the state machines of a Coracle cluster.
package coracle

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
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
	firstPause     = 20 * time.Millisecond
	longestPause   = 500 * time.Millisecond
	connectTimeout = 2 * time.Second
	// An attempt gets a share of the time, so that a node that hangs does not use it all up.
	attemptShare   = 3
	minAttempt     = time.Second
	longestAttempt = 5 * time.Minute
	// The node gives up so much before the client does, so that its answer arrives.
	grace = 500 * time.Millisecond
	// A node has failed if its caller gives up after so long. Callers with less time than an attempt would never leave it.
	slowAttempt = 50 * time.Millisecond
	// Unused connections that are kept for each node.
	maxIdle = 256
	// The time for which an unused connection is kept. A firewall may forget it, which only a failed attempt shows.
	idleTimeout = 4 * time.Second
	// The most that a node waits for one request.
	longestWait = 10 * time.Minute
	// More than any reply has, also in base64.
	maxReplyBytes = 32 << 20
)

// Client is a cluster. Share one among goroutines: calls that are made at the same time are gathered.
type Client struct {
	settings
	// single has no pool: it is for attempts that are too long to be spent on a dead connection.
	transport, single *http.Transport
	nodes             *nodes
	// life ends with Close.
	life context.Context
	end  context.CancelFunc
	fsms sync.Map
}

// Connect makes a client of the cluster that the options, the variables or the context name. It asks no node yet.
func Connect(options Options) (*Client, error) {
	found, err := findSettings(options)
	if err != nil {
		return nil, err
	}
	c := &Client{settings: found, nodes: newNodes(found.endpoints)}
	c.life, c.end = context.WithCancel(context.Background())
	c.transport = &http.Transport{
		DialContext:         (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSClientConfig:     &tls.Config{RootCAs: found.roots, MinVersion: tls.VersionTLS13},
		TLSHandshakeTimeout: connectTimeout,
		MaxIdleConnsPerHost: maxIdle,
		IdleConnTimeout:     idleTimeout,
		DisableCompression:  true,
	}
	c.single = c.transport.Clone()
	c.single.DisableKeepAlives = true
	maintainLater(weak.Make(c))
	return c, nil
}

// maintainLater looks after a client for as long as that is neither closed nor garbage.
func maintainLater(client weak.Pointer[Client]) {
	time.AfterFunc(membersInterval, func() {
		c := client.Value()
		if c == nil || c.life.Err() != nil {
			return
		}
		c.follow()
		c.fsms.Range(func(name, fsm any) bool {
			// Whoever still has it can go on using it.
			if it := fsm.(*Fsm); it.lane.isIdle() && it.waiting.isIdle() {
				c.fsms.Delete(name)
			}
			return true
		})
		maintainLater(client)
	})
}

// Fsm gives the methods and events of one fsm.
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

// Close ends the calls and watches that are on their way. The error is always nil.
func (c *Client) Close() error {
	c.end()
	c.transport.CloseIdleConnections()
	return nil
}

// attempt is one request to one node.
type attempt struct {
	endpoint, path string
	// The path of the fsm whose leader is to be asked.
	fsm string
	// GET if it is empty.
	method   string
	body     []byte
	headers  map[string]string
	deadline time.Time
	// The time for which the node may hold the request on purpose.
	held time.Duration
	// How many the response may have, if more than one.
	replies int
	// Until then the node itself tries again what says "not yet".
	until time.Time
	// A node works at it for long, and another one would begin again.
	isLong bool
}

// exchange is a response whose head has come. It ends when its timer fires, its caller gives up or the client is closed.
type exchange struct {
	*http.Response
	timer *time.Timer
	end   func()
}

// answer has what came before its problem, if there is one.
type answer struct {
	status  int
	header  http.Header
	body    []byte
	problem *problem
	// An attempt may have had its effect, whatever problem says of the last one.
	inDoubt bool
}

// number is 0 without the header, and no node or entry has that.
func (a answer) number(header string) uint64 {
	number, _ := strconv.ParseUint(a.header.Get(header), 10, 64)
	return number
}

func (a answer) index() uint64 { return a.number("Coracle-Index") }

// isRelayed tells whether a proxy has put its name to it, as no node does.
func (a answer) isRelayed() bool {
	return a.header.Get("Server") != "" || a.header.Get("Via") != ""
}

func duration(d time.Duration) string {
	return fmt.Sprintf("%dms", max(1, d.Milliseconds()))
}

// stopped says why no more attempts are wanted, if that is so.
func (c *Client) stopped(ctx context.Context) *problem {
	if c.life.Err() != nil {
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
	case <-c.life.Done():
	}
}

func (c *Client) open(ctx context.Context, a attempt) (*exchange, *problem) {
	if p := c.stopped(ctx); p != nil {
		return nil, p
	}
	limit := max(0, min(max(c.timeout/attemptShare, minAttempt), longestAttempt, time.Until(a.deadline)))
	transport, timeout := c.transport, min(a.held+limit, time.Until(a.deadline))+grace
	if a.isLong {
		transport, limit, timeout = c.single, longestAttempt, longestAttempt+grace
	}
	var isConnected, isReused atomic.Bool
	live, cancel := context.WithCancel(ctx)
	timer, detach := time.AfterFunc(timeout, cancel), context.AfterFunc(c.life, cancel)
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
	request, err := http.NewRequestWithContext(traced, cmp.Or(a.method, http.MethodGet), a.endpoint+a.path, bytes.NewReader(a.body))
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
			// With the usual spelling the transport sends it again by itself, and does not say that an answer was lost.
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
		// The others may be as dead, and each would cost an attempt.
		transport.CloseIdleConnections()
	}
	if isConnected.Load() {
		return nil, lost("%s gave no answer: %v", a.endpoint, err)
	}
	return nil, &problem{code: "unreachable", detail: fmt.Sprintf("%s cannot be reached: %v", a.endpoint, err), retryable: true}
}

func (e *exchange) close() {
	e.Body.Close()
	e.end()
}

// finish reads the rest.
func (e *exchange) finish(replies int) answer {
	defer e.close()
	body, err := io.ReadAll(http.MaxBytesReader(nil, e.Body, maxReplyBytes*int64(max(1, replies))))
	heard := answer{status: e.StatusCode, header: e.Header, body: body}
	if err != nil {
		heard.problem = lost("the answer of %s broke off: %v", e.Request.URL.Host, err)
	} else if e.StatusCode != http.StatusOK && e.StatusCode != http.StatusCreated {
		heard.problem = readProblem(body, e.StatusCode)
	}
	return heard
}

// send makes one attempt. After a problem that may pass, the next one goes to another node.
func (c *Client) send(ctx context.Context, a attempt) (heard answer) {
	began := time.Now()
	if opened, p := c.open(ctx, a); p != nil {
		heard.problem = p
	} else {
		heard = opened.finish(a.replies)
	}
	isSlow := a.held == 0 && time.Since(began) >= slowAttempt
	if heard.problem != nil && heard.problem.retryable && (isSlow || ctx.Err() == nil) {
		c.nodes.moveOn(a.endpoint)
	}
	return heard
}

// repeat makes attempts at a request that may be repeated, until one succeeds or the time is up.
func (c *Client) repeat(ctx context.Context, a attempt) answer {
	inDoubt, longDeadline := false, time.Now().Add(longestAttempt)
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		c.discover(ctx, a.deadline)
		a.endpoint = c.route(a.fsm, false)
		if !a.until.IsZero() {
			// A node uses the key up with "not yet" when its time is over. So it is told all of the time, and left after a
			// slice of it, in case it is gone.
			rest := max(0, time.Until(a.until))
			a.headers["Coracle-Wait"], a.held = duration(min(rest, longestWait)), min(rest, waitSlice)
		}
		heard := c.send(ctx, a)
		p := heard.problem
		if p == nil {
			c.nodes.learn(a, heard.number("Coracle-Leader"))
			return heard
		}
		// The problem of a closed client is shared among goroutines, and comes without an index.
		if p.index == 0 && heard.index() > 0 {
			p.index = heard.index()
		}
		isSettled := !p.retryable && (p.index > 0 || p.code == "key-reused")
		// A proxy may have sent it to another node before, and tells only what the last one has said.
		inDoubt = p.unknown || !isSettled && (inDoubt || p.retryable && heard.isRelayed())
		if a.isLong && inDoubt {
			a.deadline = longDeadline
		}
		if !p.retryable || time.Until(a.deadline) <= pause {
			heard.inDoubt = inDoubt
			return heard
		}
		c.sleep(ctx, pause)
	}
}

// deadline is that of a call which begins now, and may wait until then.
func (c *Client) deadline(until time.Time) time.Time {
	if now := time.Now(); until.Before(now) {
		until = now
	}
	return until.Add(c.timeout)
}
