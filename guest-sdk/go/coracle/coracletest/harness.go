// Package coracletest runs a machine in `go test`, without WebAssembly, as a node would:
//
//	queue := coracletest.New(t, main)
//	queue.MustCall("push", coracletest.Args{"job": "paint"})
//	queue.MustCall("take", Lease{Seconds: 10})
//	queue.Advance(10 * time.Second)
//	stats := coracletest.Decode[Stats](t, queue.MustCall("stats", nil))
//
// With Go 1.25 or later, time.Now returns the machine's time during a call. The harness uses testing/synctest for this,
// so it cannot be used inside another synctest bubble.
package coracletest

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"machine/coracle"
	"machine/coracle/internal/native"
	"math"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// Args contains the arguments of a method, under the names that clients use.
type Args = map[string]any

// An Event is an event that the machine emitted. Data is JSON.
type Event struct{ Topic, Data string }

// A Harness is a machine with its settings, clock, timers and events. Time passes, and timers fire, only in Advance.
//
// The error of a call is a [*Refused], a [*NotYet], a [*BadCall] or a [*Trap].
type Harness struct {
	// Caller is the name of the access token that the machine sees for each call.
	Caller string

	t       *testing.T
	main    func()
	machine native.Machine
	world   native.World
	timers  timers
	events  []Event
	// batchTime is the time of the last call if that was a command, and otherwise 0.
	batchTime int64
	// outbox contains the unanswered messages, and sends counts all messages ever sent.
	outbox []queuedMessage
	sends  int
	// fullLinks are the links whose queues are full.
	fullLinks []string
	// bug is the first trap or bad call in a timer that TryAdvance has not yet returned.
	bug error
}

// An Option configures a new harness. See [Config] and [Now].
type Option func(*Harness)

// Config sets a configuration value of the machine.
func Config(key, value string) Option { return func(h *Harness) { h.world.Config[key] = value } }

// Now sets the machine's initial time, which must be in the years 2000 to 2261.
func Now(now time.Time) Option {
	return func(h *Harness) {
		if h.world.Time = now.UnixNano(); now.UTC().Year() < 2000 || !h.Now().Equal(now) {
			h.t.Fatalf("invalid start time %v: expected a time in the years 2000 to 2261", now)
		}
	}
}

// begin is the default initial time, the same as in `coracle test`.
const begin = 1_700_000_000 * time.Second

// startCalls lists the timer calls that a single-node cluster makes when a machine starts.
var startCalls = []string{"on_start", `on_members {"index":0,"learners":[],"voters":[1],"witnesses":[]}`}

// sdkMutex serializes the calls of parallel tests, because the SDK uses global variables.
var sdkMutex sync.Mutex

// A plugin's local time is UTC.
func init() { time.Local = time.FixedZone("UTC", 0) }

// New creates a machine by running main, and calls its OnStart and OnMembers methods.
func New(t *testing.T, main func(), options ...Option) *Harness {
	t.Helper()
	h := &Harness{Caller: "test", t: t, world: native.World{Time: int64(begin), Config: map[string]string{},
		Store: native.NewStore()}}
	for _, option := range options {
		option(h)
	}
	if !hasClock {
		t.Log("time.Now returns the real time, because simulating the machine's clock requires Go 1.25")
	}
	h.must(h.load(main, nil))
	for _, call := range startCalls {
		if h.machine.Kind(methodOf(call)) != "" {
			_, err := h.run(call, false, &pendingTimer{due: h.world.Time})
			h.must(err)
		}
	}
	return h
}

// Call calls a command or query as a client does, and returns its result as JSON. The arguments are the method's own
// struct, [Args], a json.RawMessage, or nil.
func (h *Harness) Call(method string, arguments any) (string, error) {
	call, err := h.encodeCall(method, arguments, "command", "query")
	if err != nil {
		return "", err
	}
	return h.run(call, h.machine.Kind(method) == "query", nil)
}

// MustCall is like Call, but fails the test on an error.
func (h *Harness) MustCall(method string, arguments any) string {
	h.t.Helper()
	result, err := h.Call(method, arguments)
	h.must(err)
	return result
}

// Fire calls a method as if its timer were due now. Pending timers are not consumed.
func (h *Harness) Fire(method string, arguments any) error {
	// Tests for release 0.3.0 may fire this timer to fill indexes, which are now always complete.
	if method == "coracle_fill_indexes" {
		return nil
	}
	call, err := h.encodeCall(method, arguments, "command", "timer")
	if err == nil {
		_, err = h.run(call, false, &pendingTimer{due: h.world.Time})
	}
	return err
}

// Apply sends a command to a machine created with coracle.Run, as `coracle apply` does, and returns the result.
func (h *Harness) Apply(command string) (string, error) { return h.run(command, false, nil) }

// Query sends a query to a machine created with coracle.Run, and returns the result.
func (h *Harness) Query(question string) (string, error) { return h.run(question, true, nil) }

// Advance moves the clock forward, firing each timer at its due time. It fails the test if a timer traps or is a bad
// call.
func (h *Harness) Advance(delay time.Duration) {
	h.t.Helper()
	h.must(h.TryAdvance(delay))
}

// TryAdvance is like Advance, but returns the first error, such as a [*Trap].
func (h *Harness) TryAdvance(delay time.Duration) (first error) {
	// The maximum time is reserved for timers that never fire.
	if delay < 0 || int64(delay) >= math.MaxInt64-h.world.Time {
		return fmt.Errorf("time cannot advance by %v: the delay must not be negative or go past the year 2261", delay)
	}
	end := h.world.Time + int64(delay)
	for timer := h.timers.pop(end); timer != nil; timer = h.timers.pop(end) {
		h.world.Time = max(h.world.Time, timer.ready)
		h.fireTimer(timer)
	}
	h.world.Time = end
	first, h.bug = h.bug, nil
	return first
}

// fireThrough fires the due timers in order, up to the last whose command matches.
func (h *Harness) fireThrough(matches func(command string) bool) {
	isDue := func(timer *pendingTimer) bool {
		return !timer.isDormant && timer.ready <= h.world.Time && matches(timer.command)
	}
	for slices.ContainsFunc(h.timers, isDue) {
		h.fireTimer(h.timers.pop(h.world.Time))
	}
}

func (h *Harness) fireTimer(timer *pendingTimer) {
	switch _, err := h.run(timer.command, false, timer); err.(type) {
	case *Trap, *BadCall:
		h.timers.keepDormant(timer)
		h.bug = cmp.Or(h.bug, err)
	case *Refused, *NotYet:
		if isAnswer(timer.command) || timer.blockedBy != "" {
			h.timers.keepDormant(timer)
		}
	}
}

// TakeEvents returns the events emitted since the previous TakeEvents, in order.
func (h *Harness) TakeEvents() (events []Event) {
	events, h.events = h.events, nil
	return events
}

// Timers returns the pending timers in firing order.
func (h *Harness) Timers() []Timer { return h.timers.listed() }

// Now returns the machine's time.
func (h *Harness) Now() time.Time { return time.Unix(0, h.world.Time) }

// State returns the pointer that main passed to Serve or Run, for inspection. Its tables work only during a call.
func (h *Harness) State() any { return h.machine.State() }

// Decode decodes a result or an event's data as a T. It fails the test on an error.
func Decode[T any](t *testing.T, json string) (value T) {
	t.Helper()
	sdkMutex.Lock()
	defer sdkMutex.Unlock()
	if err := coracle.Unmarshal([]byte(json), &value); err != nil {
		t.Fatalf("cannot decode %s as %T: %v", json, value, err)
	}
	return value
}

func (h *Harness) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *Harness) encodeCall(method string, arguments any, kinds ...string) (string, error) {
	if !slices.Contains(kinds, h.machine.Kind(method)) {
		return "", &BadCall{fmt.Sprintf("there is no %s %q; there are %s",
			strings.Join(kinds, " or "), method, h.machine.Methods(kinds...))}
	}
	sdkMutex.Lock()
	defer sdkMutex.Unlock()
	return method + " " + h.machine.Spell(method, arguments), nil
}

// run makes one call, and undoes the changes that a node would undo. That includes all changes by a query, which a node
// runs on a copy of the state.
func (h *Harness) run(call string, isQuery bool, timer *pendingTimer) (string, error) {
	answer := h.machine.Query
	if !isQuery {
		answer = h.machine.Apply
		// Consecutive commands share an index, as in a batch, so that a test fails if a machine takes it for an id.
		if timer != nil || h.batchTime != h.world.Time {
			h.world.Index++
		}
	}
	if h.batchTime = h.world.Time; isQuery || timer != nil {
		h.batchTime = 0
	}
	world := h.world
	if world.Caller = h.Caller; timer != nil {
		world.Caller, world.Due, timer.blockedBy = "", timer.due, ""
	}
	var outcome native.Outcome
	trap := h.runGuarded(methodOf(call), func() {
		undo := checkpoint(h.machine.State())
		world.Store.Begin(!isQuery)
		// Set Undo in advance, so that a call that panics is undone.
		outcome.Undo = true
		defer func() {
			if outcome.Undo || isQuery {
				undo()
				world.Store.Undo()
			}
		}()
		outcome = answer(world, call)
		if link := h.fullLink(outcome.Effects); link != "" {
			outcome = native.Outcome{Status: native.NotYet, Text: "coracle/links/" + link, Undo: true}
			if timer != nil {
				timer.blockedBy = link
			}
		}
	})
	switch {
	case trap != nil:
		return "", trap
	case outcome.Status == native.Refused:
		return "", &Refused{outcome.Text}
	case outcome.Status == native.NotYet:
		return "", &NotYet{outcome.Text}
	case outcome.Status == native.BadCall:
		return "", &BadCall{outcome.Text}
	}
	h.applyEffects(methodOf(call), outcome.Effects, timer)
	return outcome.Text, nil
}

// runGuarded runs the machine's code at the machine's time, and converts a panic to a Trap.
func (h *Harness) runGuarded(call string, run func()) (trap error) {
	sdkMutex.Lock()
	defer sdkMutex.Unlock()
	runAt(h.t, h.Now(), func() {
		defer func() {
			if value := recover(); value != nil {
				trap = &Trap{Call: call, Value: value, Stack: string(debug.Stack())}
			}
		}()
		run()
	})
	return trap
}

// applyEffects records events, timers and messages. See docs/reference/contract.md for their encoding.
func (h *Harness) applyEffects(method string, effects []byte, by *pendingTimer) {
	const emit, send, add = 0, 3, 4
	// A node repeats these methods after every upgrade, so they add no timer if an equal timer already exists.
	var existing timers
	if method == "on_start" || method == "on_members" {
		existing = slices.Clone(h.timers)
	}
	take := func(length uint32) (taken []byte) {
		taken, effects = effects[:length], effects[length:]
		return taken
	}
	text := func() string { return string(take(binary.LittleEndian.Uint32(take(4)))) }
	for len(effects) > 0 {
		switch take(1)[0] {
		case emit:
			h.events = append(h.events, Event{text(), text()})
		case add:
			due := int64(binary.LittleEndian.Uint64(take(8)))
			if command := text(); !slices.ContainsFunc(existing, equalTo(command, h.machine)) {
				h.timers.add(command, due, h.world.Time, by)
			}
		case send:
			h.sends++
			message := queuedMessage{number: h.sends, link: text(), command: text()}
			if message.when = take(1)[0]; message.when != noAnswer {
				message.callback = text()
			}
			h.outbox = append(h.outbox, message)
		default:
			isEqual := equalTo(text(), h.machine)
			h.timers, existing = slices.DeleteFunc(h.timers, isEqual), slices.DeleteFunc(existing, isEqual)
		}
	}
}

func methodOf(call string) string {
	method, _, _ := strings.Cut(call, " ")
	return method
}
