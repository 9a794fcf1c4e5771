package coracletest

// The timers of a machine, in the order in which a node fires them.

import (
	"cmp"
	"machine/coracle/internal/native"
	"slices"
	"strings"
	"sync"
	"time"
)

// A Timer describes a pending timer.
type Timer struct {
	Method string
	// Arguments are JSON.
	Arguments string
	Due       time.Time
	// Dormant is true if the timer's method failed or refused an answer, so that the timer waits for an upgrade, or if
	// the timer waits for space in a link's queue.
	Dormant bool
}

// After maxChainLength timers have set each other without a delay, the next is postponed by a second. Otherwise Advance
// would never return, because the clock does not move by itself as on a node.
const maxChainLength = 100

type pendingTimer struct {
	command string
	// ready is the firing time: the due time, or the time when the timer was set if that is later.
	ready, due int64
	// chainLength counts the timers that have set each other with no delay, up to this one.
	chainLength int
	isDormant   bool
	// blockedBy is the link whose full queue has undone the last firing.
	blockedBy string
	// key caches what the machine keyedBy has returned from TimerKey.
	key     string
	keyedBy native.Machine
}

// timers are sorted by their times, and then in the order in which they were set.
type timers []*pendingTimer

func (all *timers) add(command string, due, now int64, by *pendingTimer) {
	timer := &pendingTimer{command: command, ready: max(due, now), due: due}
	if by != nil && due <= now {
		timer.chainLength = by.chainLength + 1
	}
	if timer.chainLength == maxChainLength {
		timer.ready, timer.chainLength = now+int64(time.Second), 0
	}
	all.insert(timer)
}

func (all *timers) keepDormant(timer *pendingTimer) {
	timer.isDormant = true
	all.insert(timer)
}

func (all *timers) insert(timer *pendingTimer) {
	at, _ := slices.BinarySearchFunc(*all, timer, func(a, b *pendingTimer) int {
		return cmp.Or(cmp.Compare(a.ready, b.ready), cmp.Compare(a.due, b.due), -1)
	})
	*all = slices.Insert(*all, at, timer)
}

// equalTo returns a test for the timers that make this call, even if their arguments are written differently.
func equalTo(command string, machine native.Machine) func(*pendingTimer) bool {
	key := sync.OnceValue(func() string { return machine.TimerKey(command) })
	return func(timer *pendingTimer) bool {
		if timer.keyedBy != machine {
			timer.key, timer.keyedBy = machine.TimerKey(timer.command), machine
		}
		return timer.key == key()
	}
}

// cancelEqual removes the timers that make this call.
func (all *timers) cancelEqual(command string, machine native.Machine) {
	*all = slices.DeleteFunc(*all, equalTo(command, machine))
}

func (all *timers) cancelMethod(method string) {
	*all = slices.DeleteFunc(*all, func(timer *pendingTimer) bool { return methodOf(timer.command) == method })
}

// pop removes and returns the first active timer that fires no later than until, or returns nil.
func (all *timers) pop(until int64) *pendingTimer {
	for at, timer := range *all {
		if !timer.isDormant && timer.ready <= until {
			*all = slices.Delete(*all, at, at+1)
			return timer
		}
	}
	return nil
}

func (all *timers) listed() (list []Timer) {
	for _, timer := range *all {
		method, arguments, _ := strings.Cut(timer.command, " ")
		list = append(list, Timer{method, cmp.Or(arguments, "{}"), time.Unix(0, timer.due), timer.isDormant})
	}
	return list
}
