package coracletest

// Carries messages between harnesses.

import (
	"fmt"
	"machine/coracle"
	"maps"
	"slices"
	"strings"
	"testing"
)

// A Network connects harnesses, identified by fsm name. Each harness keeps its own clock and queues.
type Network struct {
	// Limit is the maximum number of messages in one Deliver call. It stops endless message loops.
	Limit int

	t        *testing.T
	machines map[string]*Harness
	routes   []route
}

type route struct{ sender, link, receiver string }

const maxDeliveries = 10_000

// NewNetwork makes a network without links.
func NewNetwork(t *testing.T, machines map[string]*Harness) *Network {
	return &Network{Limit: maxDeliveries, t: t, machines: maps.Clone(machines)}
}

// Link connects the sender's named link to the receiver.
func (n *Network) Link(sender, link, receiver string) {
	n.t.Helper()
	for _, name := range []string{sender, receiver} {
		if n.machines[name] == nil {
			n.t.Fatalf("the network has no machine %q; it has %v", name, slices.Sorted(maps.Keys(n.machines)))
		}
		if !n.machines[name].machine.HasMethods() {
			n.t.Fatalf("%q cannot be linked; both ends of a link need methods", name)
		}
	}
	n.routes = slices.DeleteFunc(n.routes, func(r route) bool { return r.sender == sender && r.link == link })
	n.routes = append(n.routes, route{sender, link, receiver})
}

// Deliver delivers messages and answers until all links are empty, and returns the number of messages. It fails the
// test if a callback returns an error or Limit is exceeded. A message that waits for a full queue stays queued.
func (n *Network) Deliver() int {
	n.t.Helper()
	count, err := n.TryDeliver()
	if err != nil {
		n.t.Fatal(err)
	}
	return count
}

// TryDeliver is like Deliver, but returns the error.
func (n *Network) TryDeliver() (count int, err error) {
	for before := -1; count > before; {
		before = count
		for _, r := range n.routes {
			sender := n.machines[r.sender]
			at := sender.oldest(r.link)
			if at < 0 {
				continue
			}
			if count >= n.Limit {
				return count, fmt.Errorf("%s still sends on %s after %d messages; "+
					"break the message loop, or raise Limit", r.sender, r.link, count)
			}
			answer := n.machines[r.receiver].receive(sender.outbox[at].command, "fsm:"+r.sender)
			link, isFull := strings.CutPrefix(answer.Reason, "not yet: coracle/links/")
			if isFull && !n.isOnCycle(r.receiver, link) {
				continue
			}
			count++
			if err := Answer(sender, r.link, answer); err != nil {
				return count, err
			}
		}
	}
	return count, nil
}

// isOnCycle reports whether a link leads back to its sender, so that waiting for its queue could deadlock.
func (n *Network) isOnCycle(sender, link string) bool {
	reached := map[string]bool{}
	for range n.machines {
		for _, r := range n.routes {
			if reached[r.sender] || r.sender == sender && r.link == link {
				reached[r.receiver] = true
			}
		}
	}
	return reached[sender]
}

func (h *Harness) receive(command, caller string) coracle.Answer {
	usual := h.Caller
	h.Caller = caller
	result, err := h.run(command, false, nil)
	h.Caller = usual
	switch err := err.(type) {
	case nil:
		return coracle.Answer{Outcome: coracle.OutcomeOK, Result: []byte(result)}
	case *Refused:
		return coracle.Answer{Outcome: coracle.OutcomeRefused, Reason: err.Reason}
	case *NotYet:
		return coracle.Answer{Outcome: coracle.OutcomeRefused, Reason: "not yet: " + err.Topic}
	case *BadCall:
		return coracle.Answer{Outcome: coracle.OutcomeRefused, Reason: "bad call: " + err.Reason}
	}
	// A node logs the details of a bug, and does not tell the sender.
	h.t.Logf("a message from %s has failed: %v", caller, err)
	return coracle.Answer{Outcome: coracle.OutcomeFailed, Reason: "the receiver's method has failed: trap"}
}
