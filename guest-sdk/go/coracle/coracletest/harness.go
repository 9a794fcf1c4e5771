// Package coracletest runs a machine in `go test`, without WebAssembly, as a node would:
//
//	queue := coracletest.New(t, main)
//	queue.MustCall("push", coracletest.Args{"job": "paint"})
//	queue.MustCall("take", Lease{Seconds: 10})
//	queue.Advance(10 * time.Second)
//	stats := coracletest.Decode[Stats](t, queue.MustCall("stats", nil))
//
// From Go 1.25 on, time.Now shows the machine's time while it runs. That takes a bubble of testing/synctest, so a harness
// cannot be used within one.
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

// Args are the arguments of a method, by the names that clients use.
type Args = map[string]any

// An Event is what a machine has emitted. Its data is JSON.
type Event struct{ Topic, Data string }

// A Harness is a machine with its settings, clock, timers and events. Time passes, and timers fire, only in Advance.
//
// The error of a call is a [*Refused], a [*NotYet], a [*BadCall] or a [*Trap].
type Harness struct {
	// Caller is the name of the access token with which calls come.
	Caller string

	t       *testing.T
	main    func()
	machine native.Machine
	world   native.World
	timers  timers
	events  []Event
	// outbox has the messages without an answer, and sends counts all.
	outbox []queued
	sends  int
	// fullLinks are the links whose queues are full.
	fullLinks []string
	// bug is the first bug in a timer that TryAdvance has not returned yet.
	bug error
}

// An Option is what [Config] and [Now] return.
type Option func(*Harness)

// Config gives the machine a setting.
func Config(key, value string) Option { return func(h *Harness) { h.world.Config[key] = value } }

// Now lets the machine begin at a time, from the year 2000 on.
func Now(now time.Time) Option {
	return func(h *Harness) {
		if h.world.Time = now.UnixNano(); now.UTC().Year() < 2000 || !h.Now().Equal(now) {
			h.t.Fatalf("a machine cannot begin at %v; want a time in the years 2000 to 2261", now)
		}
	}
}

// begin is where `coracle test` begins too.
const begin = 1_700_000_000 * time.Second

// startCalls are the timers that a cluster of one node sets for a machine that starts.
var startCalls = []string{"on_start", `on_members {"index":0,"learners":[],"voters":[1],"witnesses":[]}`}

// turn lets parallel tests share the SDK, which serves one call at a time.
var turn sync.Mutex

// A plugin's local time is UTC.
func init() { time.Local = time.FixedZone("UTC", 0) }

// New makes a machine by running main, and calls its OnStart and OnMembers.
func New(t *testing.T, main func(), options ...Option) *Harness {
	t.Helper()
	h := &Harness{Caller: "test", t: t, world: native.World{Time: int64(begin), Config: map[string]string{}, Store: native.NewStore()}}
	for _, option := range options {
		option(h)
	}
	if !hasClock {
		t.Log("time.Now shows the real time, and not the machine's; that needs Go 1.25")
	}
	h.must(h.load(main, nil))
	for _, call := range startCalls {
		if h.machine.Kind(methodOf(call)) != "" {
			_, err := h.run(call, false, &pending{due: h.world.Time})
			h.must(err)
		}
	}
	return h
}

// Call calls a command or query as a client does, and returns its result as JSON. The arguments are the method's own struct,
// [Args], a json.RawMessage, or nil.
func (h *Harness) Call(method string, arguments any) (string, error) {
	call, err := h.spell(method, arguments, "command", "query")
	if err != nil {
		return "", err
	}
	return h.run(call, h.machine.Kind(method) == "query", nil)
}

// MustCall is Call, and ends the test at an error.
func (h *Harness) MustCall(method string, arguments any) string {
	h.t.Helper()
	result, err := h.Call(method, arguments)
	h.must(err)
	return result
}

// Fire calls a method as a timer would that is due now. The timers that are set stay.
func (h *Harness) Fire(method string, arguments any) error {
	call, err := h.spell(method, arguments, "command", "timer")
	if err == nil {
		_, err = h.run(call, false, &pending{due: h.world.Time})
	}
	return err
}

// Apply gives a command to a machine with one Apply, as `coracle apply` does, and returns the answer.
func (h *Harness) Apply(command string) (string, error) { return h.run(command, false, nil) }

// Query gives a question to a machine with one Query, and returns the answer.
func (h *Harness) Query(question string) (string, error) { return h.run(question, true, nil) }

// Advance lets time pass, and fires each timer at its time. If one has a bug, it ends the test.
func (h *Harness) Advance(delay time.Duration) {
	h.t.Helper()
	h.must(h.TryAdvance(delay))
}

// TryAdvance is Advance, but returns the first [*Trap].
func (h *Harness) TryAdvance(delay time.Duration) (first error) {
	// The very last time is that of timers that never fire.
	if delay < 0 || int64(delay) >= math.MaxInt64-h.world.Time {
		return fmt.Errorf("time cannot advance by %v; want 0 or more, up to the year 2261", delay)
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
	isDue := func(timer *pending) bool {
		return !timer.isDormant && timer.ready <= h.world.Time && matches(timer.command)
	}
	for slices.ContainsFunc(h.timers, isDue) {
		h.fireTimer(h.timers.pop(h.world.Time))
	}
}

func (h *Harness) fireTimer(timer *pending) {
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

// TakeEvents returns the events since it was last called, in their order.
func (h *Harness) TakeEvents() (events []Event) {
	events, h.events = h.events, nil
	return events
}

// Timers returns those that are set, in the order in which they fire.
func (h *Harness) Timers() []Timer { return h.timers.listed() }

// Now returns the machine's time.
func (h *Harness) Now() time.Time { return time.Unix(0, h.world.Time) }

// State returns the pointer that main has given to Serve or Run, to look at. Its tables work only within a call.
func (h *Harness) State() any { return h.machine.State() }

// Decode reads a result, or the data of an event, as a T. It ends the test if that does not fit.
func Decode[T any](t *testing.T, json string) (value T) {
	t.Helper()
	turn.Lock()
	defer turn.Unlock()
	if err := coracle.Unmarshal([]byte(json), &value); err != nil {
		t.Fatalf("%s is no %T: %v", json, value, err)
	}
	return value
}

func (h *Harness) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *Harness) spell(method string, arguments any, kinds ...string) (string, error) {
	if !slices.Contains(kinds, h.machine.Kind(method)) {
		return "", &BadCall{fmt.Sprintf("there is no %s %q; there are %s", strings.Join(kinds, " or "), method, h.machine.Methods(kinds...))}
	}
	turn.Lock()
	defer turn.Unlock()
	return method + " " + h.machine.Spell(method, arguments), nil
}

// run undoes what a node would undo. A query runs on a copy there.
func (h *Harness) run(call string, isQuery bool, timer *pending) (string, error) {
	answer := h.machine.Query
	if !isQuery {
		answer = h.machine.Apply
		h.world.Index++
	}
	world := h.world
	if world.Caller = h.Caller; timer != nil {
		world.Caller, world.Due, timer.blockedBy = "", timer.due, ""
	}
	var outcome native.Outcome
	trap := h.guarded(methodOf(call), func() {
		undo := checkpoint(h.machine.State())
		world.Store.Begin(!isQuery)
		// A panic leaves the outcome as it is here, and is undone.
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
	h.keep(outcome.Effects, timer)
	return outcome.Text, nil
}

// guarded runs code of the machine at the machine's time, and makes a trap of its panic.
func (h *Harness) guarded(call string, run func()) (trap error) {
	turn.Lock()
	defer turn.Unlock()
	stoppedAt(h.t, h.Now(), func() {
		defer func() {
			if value := recover(); value != nil {
				trap = &Trap{Call: call, Value: value, Stack: string(debug.Stack())}
			}
		}()
		run()
	})
	return trap
}

// keep takes in effects as docs/reference/contract.md spells them.
func (h *Harness) keep(effects []byte, by *pending) {
	const emit, set, send = 0, 1, 3
	take := func(length uint32) (taken []byte) {
		taken, effects = effects[:length], effects[length:]
		return taken
	}
	text := func() string { return string(take(binary.LittleEndian.Uint32(take(4)))) }
	for len(effects) > 0 {
		switch take(1)[0] {
		case emit:
			h.events = append(h.events, Event{text(), text()})
		case set:
			due := int64(binary.LittleEndian.Uint64(take(8)))
			command := text()
			h.timers.cancelEqual(command, h.machine)
			h.timers.set(command, due, h.world.Time, by)
		case send:
			h.sends++
			message := queued{number: h.sends, link: text(), command: text()}
			if message.when = take(1)[0]; message.when != noAnswer {
				message.callback = text()
			}
			h.outbox = append(h.outbox, message)
		default:
			h.timers.cancelEqual(text(), h.machine)
		}
	}
}

func methodOf(call string) string {
	method, _, _ := strings.Cut(call, " ")
	return method
}
