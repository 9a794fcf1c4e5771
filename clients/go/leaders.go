package coracle

import (
	"encoding/json"
	"maps"
	"slices"
	"time"
)

const (
	// The maximum number of cached fsm leaders. A cache miss costs one forwarded call.
	maxLeaders = 1 << 16
	// A probe requests the node IDs of the endpoints. The first probe is delayed so that short programs skip it.
	firstProbeDelay = time.Second
	probeInterval   = 10 * time.Second
)

// route returns the endpoint of an fsm's leader if that endpoint has responded and has not failed recently, and
// otherwise the current endpoint. Command batches set allowUntried to also use an address that has not yet responded.
func (c *Client) route(fsm string, allowUntried bool) string {
	n := c.nodes
	n.Lock()
	defer n.Unlock()
	node := n.leaders[fsm]
	endpoint, ok := n.reached[node]
	if !ok && allowUntried {
		endpoint, ok = n.byID[node]
	}
	if ok && time.Since(n.failed[endpoint]) >= leaderBackoff {
		return endpoint
	}
	if node != 0 && !ok && len(n.endpoints) > 1 && time.Now().After(n.probeDue) {
		n.probeDue = time.Now().Add(probeInterval)
		all, known := slices.Values(n.endpoints), slices.Collect(maps.Values(n.reached))
		if len(n.byID) > 0 {
			all = maps.Values(n.byID)
		}
		for address := range all {
			if !slices.Contains(known, address) {
				go c.identify(address)
			}
		}
	}
	return n.current
}

// identify requests an endpoint's node ID. It runs in the background, so that no call waits for an unreachable address.
func (c *Client) identify(endpoint string) {
	opened, p := c.open(c.lifetime, attempt{endpoint: endpoint, path: "/v1/whoami",
		deadline: time.Now().Add(membersTimeout)})
	if p != nil {
		return
	}
	var who struct{ Node uint64 }
	if resp := opened.finish(1); resp.problem == nil && json.Unmarshal(resp.body, &who) == nil && who.Node != 0 {
		c.nodes.Lock()
		defer c.nodes.Unlock()
		c.nodes.markReached(who.Node, endpoint)
	}
}

// recordLeader caches the leader named in the response to an attempt. leader is 0 if the response named none.
func (n *nodes) recordLeader(a attempt, leader uint64) {
	if a.fsm == "" || leader == 0 {
		return
	}
	n.Lock()
	defer n.Unlock()
	if len(n.leaders) >= maxLeaders && n.leaders[a.fsm] == 0 {
		clear(n.leaders)
	}
	n.leaders[a.fsm] = leader
	if n.byID[leader] == a.endpoint {
		n.markReached(leader, a.endpoint)
	}
}

// markReached records that a node responded at an endpoint. The caller must hold the lock.
func (n *nodes) markReached(node uint64, endpoint string) {
	if n.reached[node] != endpoint {
		n.clearReached(endpoint)
		n.reached[node] = endpoint
	}
}

// clearReached removes an endpoint from the reached map. The caller must hold the lock.
func (n *nodes) clearReached(endpoint string) {
	maps.DeleteFunc(n.reached, func(_ uint64, address string) bool { return address == endpoint })
}
