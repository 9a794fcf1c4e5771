package coracle

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	membersTimeout       = time.Second
	membersRetryInterval = time.Second
	membersTTL           = 30 * time.Second
	// How often the member list is refreshed while the client is active. The client must discover a new node before all
	// known nodes are removed.
	membersInterval = 3 * time.Second
	// How long requests avoid a leader that failed to respond.
	leaderBackoff = 10 * time.Second
	maxEndpoints  = 256
)

// nodes tracks the cluster's endpoints and selects the target of each request.
type nodes struct {
	sync.Mutex
	endpoints  []string
	current    string
	byID       map[uint64]string
	failed     map[string]time.Time
	membersDue time.Time
	// leaders maps an fsm's path to its leader. reached maps a node to the endpoint at which it responded.
	leaders  map[string]uint64
	reached  map[uint64]string
	probeDue time.Time
	// isUsed is true after the first call. isDenied is true if the token may not list the members.
	isUsed, isDenied bool
	// Whether a call has been made since the last pollMembers.
	isBusy atomic.Bool
	// The number of open watches and waiting calls.
	subscribers atomic.Int64
}

type member struct {
	Node       uint64
	HTTP, Quic string
}

func newNodes(endpoints []string) *nodes {
	return &nodes{
		endpoints: endpoints, current: endpoints[0], failed: map[string]time.Time{},
		leaders: map[string]uint64{}, reached: map[uint64]string{}, probeDue: time.Now().Add(firstProbeDelay),
	}
}

func (n *nodes) markFailed(failed string) {
	n.Lock()
	defer n.Unlock()
	n.failed[failed] = time.Now()
	n.clearReached(failed)
	if n.current == failed {
		n.current = n.endpoints[(slices.Index(n.endpoints, failed)+1)%len(n.endpoints)]
	}
}

// pollMembers refreshes the member list in the background.
func (c *Client) pollMembers() {
	n := c.nodes
	n.Lock()
	isFollowed := n.isBusy.Swap(false) || n.subscribers.Load() > 0
	if isFollowed && !n.isDenied {
		n.membersDue = time.Time{}
	}
	isWanted := isFollowed || n.isUsed && !n.isDenied
	n.Unlock()
	if isWanted {
		c.refresh(c.lifetime, time.Now().Add(attemptShare*membersTimeout))
	}
}

// discover marks the client as active and refreshes the member list if due. It runs before each attempt.
func (c *Client) discover(ctx context.Context, deadline time.Time) {
	c.nodes.isBusy.Store(true)
	c.refresh(ctx, deadline)
}

// refresh requests the member list if a refresh is due. Errors are ignored, because the known endpoints remain usable.
func (c *Client) refresh(ctx context.Context, deadline time.Time) {
	n, now := c.nodes, time.Now()
	n.Lock()
	isDue, queried := !now.Before(n.membersDue) && now.Before(deadline), n.current
	if isDue {
		n.membersDue, n.isUsed = now.Add(membersTTL), true
	}
	n.Unlock()
	if !isDue {
		return
	}
	// Leave most of the time for the call that triggered the refresh.
	deadline = now.Add(min(membersTimeout, deadline.Sub(now)/attemptShare))
	resp := c.send(ctx, attempt{endpoint: queried, path: "/v1/members", deadline: deadline})
	n.Lock()
	defer n.Unlock()
	n.isDenied = resp.status == http.StatusForbidden || resp.status == http.StatusUnauthorized
	if resp.problem != nil {
		if resp.problem.retryable || ctx.Err() != nil {
			n.membersDue = now
		}
		return
	}
	members, ok := n.usableMembers(resp.body, queried, c.roots != nil)
	if !ok {
		// Retry soon: a node that has just started or joined may not know any members yet.
		n.membersDue = now.Add(membersRetryInterval)
		return
	}
	n.endpoints, n.byID = slices.Clone(c.endpoints), map[uint64]string{}
	for _, peer := range members {
		if strings.HasPrefix(queried, "https:") {
			// The port serves both HTTP and HTTPS. Never downgrade a client that was configured for TLS.
			peer.HTTP = strings.Replace(peer.HTTP, "http://", "https://", 1)
		}
		n.byID[peer.Node] = peer.HTTP
		if !slices.Contains(n.endpoints, peer.HTTP) {
			n.endpoints = append(n.endpoints, peer.HTTP)
		}
	}
}

// usableMembers parses the member list from the endpoint `queried`, and returns the members that this client can safely
// contact. The caller must hold the lock.
func (n *nodes) usableMembers(body []byte, queried string, hasAuthority bool) ([]member, bool) {
	var list struct {
		View    uint64
		Members []member
	}
	if json.Unmarshal(body, &list) != nil || len(list.Members) == 0 {
		return nil, false
	}
	// Start from the cached entry of the responding node, which omits itself if it was just removed.
	own, isKnown := n.byID[list.View]
	if at := slices.IndexFunc(list.Members, func(peer member) bool { return peer.Node == list.View }); at >= 0 {
		own = list.Members[at].HTTP
	} else if !isKnown {
		return nil, false
	}
	// Trust loopback addresses only from a node on this host. Otherwise the token could be sent to an unrelated local
	// process.
	isHere := isLoopback(queried) && parseURL(queried).Port() == parseURL(own).Port()
	return slices.DeleteFunc(list.Members[:min(len(list.Members), maxEndpoints)], func(peer member) bool {
		isUsable := hasAuthority
		if !strings.HasPrefix(peer.HTTP, "https:") {
			isUsable = isHere && isLoopback(peer.HTTP) && isLoopback("//"+peer.Quic)
		}
		return !isUsable || !isEndpoint(peer.HTTP)
	}), true
}

func parseURL(text string) *url.URL {
	if parsed, err := url.Parse(text); err == nil {
		return parsed
	}
	return &url.URL{}
}

func isLoopback(text string) bool {
	host := parseURL(text).Hostname()
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}
