package coracle

// Records the events and timers of a command. These effects happen only if the command succeeds.

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log"
	"math"
	"reflect"
	"slices"
	"time"
	"unicode/utf8"
	_ "unsafe" // for go:linkname
)

// Emit publishes an event to the clients that watch the topic. They receive data as JSON.
func Emit(topic string, data any) {
	if mustBeTopic(topic); isDirectCall() {
		return
	}
	list := appendSized(beginEffect("Emit", emitEffect), topic)
	begin := len(list)
	list = append(list, 0, 0, 0, 0)
	if text, isText := data.(string); isText {
		list = appendQuoted(list, text)
	} else {
		list = appendAny(list, data)
	}
	running.effects = setSize(list, begin)
}

// After adds a timer that calls a command or timer method after a delay, even if an equal timer is pending. arguments
// is the method's argument struct, or nil. To reschedule a timer, [Cancel] it first.
func After(delay time.Duration, method, arguments any) {
	if delay > 1 && delay < shortDelay && !isDirectCall() {
		warnOnce("coracle.After got a delay below 0.1 ms; a plain number is nanoseconds, so write 30*time.Second")
	}
	from := now()
	setTimer("After", from+min(max(int64(delay), 0), math.MaxInt64-from), method, arguments)
}

// A delay below shortDelay is probably a number of seconds that lacks its unit.
const shortDelay = 100 * time.Microsecond

// warned has at most one entry for each type of the program, and one for After.
var warned = map[string]bool{}

// warnOnce logs a probable mistake that a correct program could also make on purpose.
func warnOnce(message string) {
	if !warned[message] {
		warned[message] = true
		log.Print("warning: ", message)
	}
}

// At is like [After], but takes an absolute time.
func At(due time.Time, method, arguments any) {
	setTimer("At", int64(due.Sub(time.Unix(0, 0))), method, arguments)
}

// Cancel removes all timers with this method and these arguments.
func Cancel(method, arguments any) {
	if !isDirectCall() {
		running.effects = appendCall(beginEffect("Cancel", cancelEffect), cancelEffect, method, arguments)
	}
}

// Due returns the time for which the running timer was scheduled, or the zero time if a client made the call.
func Due() time.Time {
	if running.due == 0 {
		return time.Time{}
	}
	return time.Unix(0, int64(min(running.due, math.MaxInt64)))
}

// Seconds converts a number of seconds from a client to a duration, clamped between 0 and the maximum duration. It
// panics on NaN.
func Seconds(seconds float64) time.Duration {
	switch nanoseconds := math.Round(seconds * float64(time.Second)); {
	case math.IsNaN(seconds):
		panic("coracle.Seconds got NaN; expected a number of seconds")
	case nanoseconds >= math.MaxInt64:
		return math.MaxInt64
	case nanoseconds > 0:
		return time.Duration(nanoseconds)
	}
	return 0
}

// Wait returns the error with which a command or query responds "not yet". A waiting client retries the call after the
// next event on the topic.
func Wait(topic string) error {
	mustBeTopic(topic)
	return notYet(topic)
}

// notYet is the error that Wait returns. Its value is the topic.
type notYet string

func (n notYet) Error() string { return "not yet: waiting for " + string(n) }

const (
	emitEffect byte = iota
	_               // The effect with which earlier SDKs replaced a timer.
	cancelEffect
	sendEffect
	addEffect
)

// maxTopicBytes is the host's limit on the length of a topic.
const maxTopicBytes = 256

func checkTopic(topic string) error {
	fits := len(topic) > 0 && len(topic) <= maxTopicBytes && utf8.ValidString(topic)
	for at := 0; fits && at < len(topic); at++ {
		fits = topic[at] >= ' ' && topic[at] != 0x7f
	}
	if !fits {
		return fmt.Errorf("%.*q is not a valid topic: expected printable text of 1 to %d bytes",
			maxShown, topic, maxTopicBytes)
	}
	return nil
}

func mustBeTopic(topic string) {
	if err := checkTopic(topic); err != nil {
		panic(err)
	}
}

// beginEffect returns the command's encoded effects, followed by the kind byte of a new effect.
func beginEffect(function string, kind byte) []byte {
	if !running.isCommand {
		panic("coracle." + function + " works only in a command or a timer method of a machine created with " +
			"coracle.Serve")
	}
	running.count++
	return append(running.effects, kind)
}

func setTimer(function string, due int64, method, arguments any) {
	if isDirectCall() {
		return
	}
	list := binary.LittleEndian.AppendUint64(beginEffect(function, addEffect), uint64(max(due, 1)))
	running.effects = appendCall(list, addEffect, method, arguments)
}

// appendCall appends the command that a timer will run, with a length prefix.
func appendCall(list []byte, effect byte, method, arguments any) []byte {
	var m *Method
	if function := reflect.ValueOf(method); function.Kind() == reflect.Func {
		m = served.byCode[function.Pointer()]
	}
	if m == nil || m.kind == queryMethod {
		panic(fmt.Sprintf("a timer cannot call this %T; "+
			"pass one of the methods declared with coracle.Timer or coracle.Command: %s",
			method, served.known(commandMethod, timerMethod)))
	}
	begin := len(list)
	list = append(append(append(list, 0, 0, 0, 0), m.name...), ' ')
	switch a := m.arguments; {
	case a == nil && arguments == nil:
		list = append(list, "{}"...)
	case a == nil:
		panic(fmt.Sprintf("%s takes no arguments; pass nil to its timer, not a %T", m.name, arguments))
	case reflect.TypeOf(arguments) != a.given.plan.typ:
		panic(fmt.Sprintf("%s takes a %v; pass that type to its timer, not a %T", m.name, a.given.plan.typ, arguments))
	default:
		a.given.value.Set(reflect.ValueOf(arguments))
		start := len(list)
		if list = a.appendGiven(list); a.trial == nil {
			break
		}
		if effect == addEffect {
			// Validate the arguments now, or the error would appear only when the timer fires.
			if failure := a.trial.read(list[start:], false); failure != nil {
				panic(fmt.Sprintf("a timer cannot call %s: %v", m.name, failure))
			}
			break
		}
		return m.cancelOldName(setSize(list, begin), list[start:])
	}
	return setSize(list, begin)
}

// cancelOldName adds an effect that removes the same timer if an SDK up to 0.3.0 has set it under another name.
func (m *Method) cancelOldName(list, spelled []byte) []byte {
	old := m.arguments.appendGivenFor(forOldTimer, nil)
	if bytes.Equal(old, spelled) {
		return list
	}
	running.count++
	return slices.Insert(list, len(running.effects), appendSized([]byte{cancelEffect}, m.name+" "+string(old))...)
}

// now returns the command's time in Unix nanoseconds. It makes one host call, where time.Now makes two.
func now() int64 {
	if hosted {
		return int64(min(hostTime(), math.MaxInt64))
	}
	return staged.time
}

//go:linkname hostTime
//go:wasmimport coracle:fsm/environment@0.1.0 time
func hostTime() uint64
