// Package coracle calls and watches the state machines of a Coracle cluster.
package coracle

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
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
	// Unused connections that are kept for each node.
	maxIdle = 256
	// More than any reply has, also in base64.
	maxReplyBytes = 32 << 20
)

// Client is a cluster. Share one among goroutines: commands that are called at the same time are gathered.
type Client struct {
	settings
	transport *http.Transport
	nodes     *nodes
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
		DisableCompression:  true,
	}
	return c, nil
}

// Fsm gives the methods and events of one fsm.
func (c *Client) Fsm(name string) *Fsm {
	if fsm, ok := c.fsms.Load(name); ok {
		return fsm.(*Fsm)
	}
	path := "/v1/fsms/" + url.PathEscape(name)
	fsm, _ := c.fsms.LoadOrStore(name, &Fsm{client: c, path: path, lane: lane{client: c, path: path + "/apply"}})
	return fsm.(*Fsm)
}

// Close ends the calls and watches that are on their way. The error is always nil.
func (c *Client) Close() error {
	c.end()
	c.transport.CloseIdleConnections()
	return nil
}

// attempt is one request to one node.
type attempt struct {
	endpoint, path string
	// A nil body makes it a GET.
	body     []byte
	headers  map[string]string
	deadline time.Time
	// For so long the node may hold it on purpose.
	held time.Duration
	// How many the response may have, if more than one.
	replies int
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
}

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
	ctx, cancel := context.WithCancel(ctx)
	timer, detach := time.AfterFunc(a.held+limit+grace, cancel), context.AfterFunc(c.life, cancel)
	end := func() {
		timer.Stop()
		detach()
		cancel()
	}
	var isConnected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { isConnected.Store(true) },
	})
	method := http.MethodPost
	if a.body == nil {
		method = http.MethodGet
	}
	request, err := http.NewRequestWithContext(ctx, method, a.endpoint+a.path, bytes.NewReader(a.body))
	var response *http.Response
	if err == nil {
		request.Header.Set("Coracle-Timeout", duration(limit))
		if token := c.token(); token != "" {
			request.Header.Set("Authorization", "Bearer "+token)
		}
		for name, value := range a.headers {
			request.Header.Set(name, value)
		}
		response, err = c.transport.RoundTrip(request)
	}
	if err == nil {
		return &exchange{response, timer, end}, nil
	}
	end()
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
	} else if e.StatusCode != http.StatusOK {
		heard.problem = readProblem(body, e.StatusCode)
	}
	return heard
}

// send makes one attempt. After a problem that may pass, the next one goes to another node.
func (c *Client) send(ctx context.Context, a attempt) (heard answer) {
	if opened, p := c.open(ctx, a); p != nil {
		heard.problem = p
	} else {
		heard = opened.finish(a.replies)
	}
	if heard.problem != nil && heard.problem.retryable && ctx.Err() == nil {
		c.nodes.moveOn(a.endpoint)
	}
	return heard
}

// read repeats a request that may be repeated, until it succeeds or the time is up.
func (c *Client) read(ctx context.Context, a attempt) (answer, error) {
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		c.discover(ctx, a.deadline)
		a.endpoint = c.nodes.prefer(0)
		heard := c.send(ctx, a)
		if heard.problem == nil {
			return heard, nil
		}
		if !heard.problem.retryable || time.Until(a.deadline) <= pause {
			return heard, heard.problem.err(false)
		}
		c.sleep(ctx, pause)
	}
}
