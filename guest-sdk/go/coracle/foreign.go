package coracle

// Converts times and durations in calls to and from machines in other languages.

import (
	"math"
	"reflect"
	"strings"
	"time"
	"unsafe"
)

// durationMark follows a time.Duration that goes to another machine. Without it, Python would read the nanoseconds as
// seconds. It is white space, so hooks and other receivers still see a plain integer.
const durationMark = '\t'

var durationType = reflect.TypeFor[time.Duration]()

// callerOfMethod is [Caller] in a machine with methods. A direct call would make every machine with a single Apply
// import the caller interface, which requires a cluster feature and adds the caller's name to each log entry.
var callerOfMethod func() string

func (w *writer) markDuration() {
	if w.use == forMessage || w.use == forResult && strings.HasPrefix(callerOfMethod(), "fsm:") {
		w.out = append(w.out, durationMark)
	}
}

// markDurationKey puts the mark before the colon that was just written.
func (w *writer) markDurationKey() {
	w.out = w.out[:len(w.out)-1]
	w.markDuration()
	w.out = append(w.out, ':')
}

// foreignDurationKey reads Python's seconds or Rust's object from the key of a map.
func (r *reader) foreignDurationKey(p *plan, at unsafe.Pointer, name []byte) {
	if !strings.HasPrefix(view(name), "{") {
		name = appendQuoted(nil, string(name))
	}
	r.readFrom(name, func() { r.value(p, at) })
}

// fromRust reads the object that Rust writes for a Duration or a SystemTime.
func (r *reader) fromRust(p *plan, at unsafe.Pointer) {
	var parts map[string]int64
	r.value(planFor[map[string]int64](), unsafe.Pointer(&parts))
	suffix := ""
	if p.kind == kindTime {
		suffix = "_since_epoch"
	}
	seconds, hasSeconds := parts["secs"+suffix]
	nanos, hasNanos := parts["nanos"+suffix]
	switch {
	case len(parts) != 2 || !hasSeconds || !hasNanos || seconds < 0 || nanos < 0:
		r.fail("want a %v, not this object", p.typ)
	case p.kind == kindTime:
		*(*time.Time)(at) = time.Unix(seconds, nanos).UTC()
	case seconds > (math.MaxInt64-nanos)/int64(time.Second):
		r.fail("%d seconds do not fit in time.Duration", seconds)
	default:
		*(*time.Duration)(at) = time.Duration(seconds)*time.Second + time.Duration(nanos)
	}
}
