package coracle

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"time"
)

const (
	// The maximum duration of one long poll.
	waitSlice = 20 * time.Second
	// If no node can serve the long poll, the call is retried after this delay. The delay doubles, because each retry
	// of a command writes a log entry.
	minPollDelay = 250 * time.Millisecond
	maxPollDelay = 4 * time.Second
	// Waits are capped at this duration, so that adding a timeout cannot overflow.
	maxWait = 1 << 62
)

// A waiter waits between the retries of a call that returned "not yet". Each retry is a separate command, so no node
// holds a command that it could submit later.
type waiter struct {
	fsm       *Fsm
	until     time.Time
	pollDelay time.Duration
}

func newWaiter(fsm *Fsm, wait time.Duration) waiter {
	if wait <= 0 {
		return waiter{fsm: fsm}
	}
	fsm.client.nodes.subscribers.Add(1)
	return waiter{fsm, time.Now().Add(min(wait, maxWait)), minPollDelay}
}

func (w *waiter) leave() {
	if !w.until.IsZero() {
		w.fsm.client.nodes.subscribers.Add(-1)
	}
}

// waitForRetry waits for an event if err is ErrNotYet, and reports whether the call should be retried.
func (w *waiter) waitForRetry(ctx context.Context, err error) bool {
	notYet, ok := err.(*Error)
	if !ok || notYet.kind != ErrNotYet {
		return false
	}
	c, pause := w.fsm.client, minBackoff
	// The time at which to retry even without a notification.
	var due time.Time
	for sentAt := time.Now(); sentAt.Before(w.until); sentAt = time.Now() {
		held := min(w.until.Sub(sentAt), waitSlice)
		resp := c.send(ctx, attempt{
			endpoint: c.route(w.fsm.path, false),
			path:     fmt.Sprintf("%s/wait?topic=%s&index=%d", w.fsm.path, url.QueryEscape(notYet.Topic), notYet.Index),
			headers:  map[string]string{"Coracle-Wait": duration(held)},
			deadline: sentAt.Add(held + c.timeout),
			held:     held,
		})
		var payload struct{ Woken bool }
		hasWaited := resp.problem == nil && json.Unmarshal(resp.body, &payload) == nil
		if payload.Woken || c.stopped(ctx) != nil {
			return true
		}
		if hasWaited && time.Since(sentAt) >= held/2 {
			due = time.Time{}
			continue
		}
		// Try another node. The log index lets that node detect events that occurred in the meantime.
		if due.IsZero() {
			due = time.Now().Add(min(w.pollDelay, time.Until(w.until)))
		}
		c.sleep(ctx, min(pause, time.Until(due)))
		if time.Until(due) <= 0 {
			w.pollDelay = min(2*w.pollDelay, maxPollDelay)
			return true
		}
		pause = min(2*pause, maxBackoff)
	}
	return !due.IsZero()
}
