package coracle

import (
	"bytes"
	"encoding/base64"
	"math"
	"math/big"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unsafe"
)

const (
	// maxDepth is how many brackets may be open in what is written. It is the limit of encoding/json.
	maxDepth = 10_000
	// chunkBytes is the size of the pieces in which a state is kept until it is whole. One list would be copied whenever it grows.
	chunkBytes     = 64 << 10
	fullChunkBytes = chunkBytes * 15 / 16
	// tagPrefix begins the name of each tag, and keyPrefix each escaped key. See docs/reference/state-form.md.
	tagPrefix = "~#"
	keyPrefix = "~#:"
)

// A pass is what a writer is used for. That decides what it does at a pointer, a map or a slice.
type pass uint8

const (
	// answering writes an answer, which has no tags.
	answering pass = iota
	// hoping writes a state in which nothing is shared, and gives up if something is.
	hoping
	// surveying finds out what is shared. What it writes is thrown away.
	surveying
	// sharing writes a state with what a survey has found.
	sharing
	// sketching writes enough of a key to sort by it.
	sketching
)

// A use says where the JSON of the pass `answering` goes, which decides how some numbers are written.
type use uint8

const (
	forClient use = iota
	// forResult goes to a client, or to the sender of a message.
	forResult
	forMessage
	forTimer
	// forOldTimer gives the name that SDKs up to 0.3.0 gave a timer. They altered some numbers.
	forOldTimer
	// forTimerKey writes times in UTC, so that a harness can compare timers by value.
	forTimerKey
)

// A writer makes JSON of values. After its first fault, what it has written is of no use.
type writer struct {
	out    []byte
	chunks [][]byte
	pass   pass
	use    use
	// typed: a schema describes what is written, so a nil slice or map is an empty one.
	typed bool
	// sees is the last role of the fields that are written.
	sees  role
	depth int
	err   *fault
	// state is nil for an answer.
	state *keeper
	graph

	// marked: there is a tag or an escaped key.
	marked bool
	// lookalike: a key begins like a tag. It is escaped only if escapes is set.
	lookalike, escapes bool
	// unusual: encoding/json might not read something as it was.
	unusual bool
	// doubtful: only a trial can tell whether the state comes back.
	doubtful bool
}

func (w *writer) fail(format string, values ...any) {
	if w.err == nil {
		w.err = faultf(format, values...)
	}
}

func (w *writer) add(text string) { w.out = append(w.out, text...) }

// open adds a bracket, and tells whether there may be one more.
func (w *writer) open(bracket byte) bool {
	w.out = append(w.out, bracket)
	if w.depth++; w.depth > maxDepth {
		w.tangled = true
		w.fail("nested more than %d deep, or a cycle", maxDepth)
	}
	return w.err == nil
}

func (w *writer) close(bracket byte) {
	w.out = append(w.out, bracket)
	w.depth--
}

// separate begins an item of a list or an object.
func (w *writer) separate(written int) {
	if written > 0 {
		w.out = append(w.out, ',')
	}
	if len(w.out) < fullChunkBytes || w.pass == answering || w.pass == sketching {
		return
	}
	if w.pass == surveying {
		w.out = w.out[:0]
		return
	}
	w.chunks, w.out = append(w.chunks, w.out), make([]byte, 0, chunkBytes)
}

// tag writes a tag around a bare form. An answer gets only that.
func (w *writer) tag(word string, bare func()) {
	if w.pass == answering {
		bare()
	} else if w.marked = true; w.open('{') {
		w.add(`"` + tagPrefix + word + `":`)
		bare()
		w.close('}')
	}
}

func (w *writer) tagText(word, text string) {
	w.tag(word, func() { w.out = appendQuoted(w.out, text) })
}

// tagNamed writes one of the tags that have a name and a value.
func (w *writer) tagNamed(word, name string, value func()) {
	if w.pass == answering {
		value()
		return
	}
	w.tag(word, func() {
		if w.open('[') {
			w.out = append(appendQuoted(w.out, name), ',')
			value()
			w.close(']')
		}
	})
}

func (w *writer) value(p *plan, at unsafe.Pointer) {
	if p.methods != (methods{}) && w.byMethod(p, at) {
		return
	}
	switch p.kind {
	case kindBool:
		w.out = strconv.AppendBool(w.out, *(*bool)(at))
	case kindInt:
		w.out = strconv.AppendInt(w.out, loadInt(at, p.size), 10)
		if w.use != forClient && p.typ == durationType {
			w.markDuration()
		}
	case kindUint:
		w.out = strconv.AppendUint(w.out, loadUint(at, p.size), 10)
	case kindFloat:
		w.float(loadFloat(at, p.size), p.size)
	case kindString:
		w.text(*(*string)(at))
	case kindNumber:
		w.number(*(*string)(at))
	case kindRaw:
		w.raw(*(*[]byte)(at))
	case kindTime:
		w.time(*(*time.Time)(at), false)
	case kindBigInt:
		w.out = (*big.Int)(at).Append(w.out, 10)
	case kindBigFloat:
		w.bigFloat((*big.Float)(at))
	case kindPointer, kindSlice, kindMap:
		w.reference(p, at)
	case kindArray:
		w.items(p.elem, at, p.length)
	case kindStruct:
		w.object(p, at)
	case kindInterface:
		w.dynamic(p.value(at))
	case kindTable:
		w.fail("a table is no value; take its rows, as with Scan().Rows()")
	case kindHook:
		w.unusual = true
		w.value(p.elem, p.hook.save(at))
	default:
		if w.add("null"); target(at) != nil {
			w.fail("a %v is no data", p.typ)
		}
	}
}

func (w *writer) text(text string) {
	begin := len(w.out)
	var valid bool
	if w.out, valid = appendText(w.out, text); !valid && w.pass != answering {
		w.out = w.out[:begin]
		w.tag("text", func() { w.bytes([]byte(text)) })
	}
}

func (w *writer) bytes(list []byte) {
	w.out = append(base64.StdEncoding.AppendEncode(append(w.out, '"'), list), '"')
}

func (w *writer) items(elem *plan, first unsafe.Pointer, count int) {
	if !w.open('[') {
		return
	}
	for index := range count {
		w.separate(index)
		if w.value(elem, elem.item(first, index)); w.err != nil {
			w.err.inItem(index)
			return
		}
	}
	w.close(']')
}

// contents writes what a pointer, a slice or a map leads to.
func (w *writer) contents(p *plan, at unsafe.Pointer) {
	switch {
	case p.kind == kindPointer:
		w.value(p.elem, target(at))
	case p.paired:
		w.marshal(p, at)
	case p.kind == kindMap:
		w.entries(p, at)
	case p.isBytes:
		w.bytes(*(*[]byte)(at))
	default:
		w.items(p.elem, target(at), (*sliceHeader)(at).length)
	}
}

// behindPointer writes what a pointer leads to in the place of the pointer, with a tag if it would be taken for the pointer itself.
func (w *writer) behindPointer(p *plan, at unsafe.Pointer) {
	chunks, begin := len(w.chunks), len(w.out)
	w.value(p.elem, target(at))
	if w.err != nil || len(w.chunks) != chunks || w.pass == surveying {
		return
	}
	written := w.out[begin:]
	begins := func(word string) bool { return bytes.HasPrefix(written, []byte(`{"`+tagPrefix+word+`"`)) }
	if written[0] == 'n' || w.marked && len(written) > 2 && written[2] == '~' && (begins("ref") || begins("part") || begins("some")) {
		bare := string(written)
		w.out = w.out[:begin]
		w.tag("some", func() { w.add(bare) })
	}
}

func (w *writer) object(p *plan, at unsafe.Pointer) {
	if p.heir != nil {
		if p.wraps(w.pass != answering) {
			w.value(p.heir.plan, unsafe.Add(at, p.heir.offset))
			return
		}
		w.unusual = true
	}
	if w.open('{') {
		written := w.orderedMembers(p.ordered, at)
		if written < len(p.fields) && w.err == nil {
			written = w.members(p.fields[written:], at, written)
		}
		if written == 0 && w.typed && len(p.fields) > 0 && p.fields[0].role == private {
			warnOnce("a " + p.typ.String() + " is written as {}; export its fields")
		}
		w.close('}')
	}
}

// members writes fields after those that are written, and returns how many there are then.
func (w *writer) members(fields []*field, base unsafe.Pointer, written int) int {
	for _, f := range fields {
		at := unsafe.Add(base, f.offset)
		if f.isStored {
			continue
		}
		if f.flat {
			if target(at) == nil {
				continue
			}
			if before := written; w.dissolves(f, at) {
				if written = w.members(f.inner, target(at), written); w.err != nil {
					return written
				}
				if written == before && w.pass != answering {
					// Without a member the pointer would come back as nil.
					w.separate(written)
					w.add(f.label + "{}")
					written, w.unusual = written+1, true
				}
				continue
			}
		}
		if (f.role != public || f.omitEmpty || f.omitZero) && w.leavesOut(f, at) {
			continue
		}
		w.separate(written)
		written++
		if f.name[0] == tagPrefix[0] {
			w.name(f.name)
		} else {
			w.add(f.label)
		}
		begin := len(w.out)
		if w.value(f.plan, at); w.err != nil {
			w.err.inField(f.name)
			return written
		}
		if f.quoted && w.pass != surveying {
			w.quote(begin)
		}
	}
	return written
}

// quote carries out the option `string`, unless the value is null or has a tag.
func (w *writer) quote(begin int) {
	if c := w.out[begin]; c != 'n' && c != '{' {
		w.out = quoteFrom(w.out, begin)
	}
}

func quoteFrom(out []byte, begin int) []byte {
	return appendQuoted(out[:begin], strings.TrimSuffix(string(out[begin:]), string(durationMark)))
}

// leavesOut tells whether a field is not written. A state leaves out only what comes back as it is.
func (w *writer) leavesOut(f *field, at unsafe.Pointer) bool {
	if w.pass == answering {
		return f.role != public || f.asksToBeLeftOut(at)
	}
	w.unusual = true
	if f.role != public {
		w.doubtful = w.doubtful || f.role == private
		return f.role > w.sees || f.role == excluded && !canBeSaved(f.plan)
	}
	if !f.mayBeLeftOut() || !f.asksToBeLeftOut(at) {
		return false
	}
	// A row spells its zeros out, because a missing field is null to an index.
	if w.state.isRow && !f.plan.isReference() {
		return false
	}
	first := w.state.firstValue(at)
	if first != nil && f.staysMap(first) {
		return target(at) != nil && f.plan.value(at).Len() == 0
	}
	// A zero that overrides a first value is spelled out, so that it stays when a later build drops the option.
	return isZero(f.plan.value(at)) && (first == nil || f.plan.isReference() || isZero(f.plan.value(first)))
}

// isZero is that of reflect, but for -0.
func isZero(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Float32, reflect.Float64:
		return math.Float64bits(v.Float()) == 0
	case reflect.Complex64, reflect.Complex128:
		return math.Float64bits(real(v.Complex()))|math.Float64bits(imag(v.Complex())) == 0
	case reflect.Struct:
		for i := range v.NumField() {
			if !isZero(v.Field(i)) {
				return false
			}
		}
		return true
	case reflect.Array:
		for i := range v.Len() {
			if !isZero(v.Index(i)) {
				return false
			}
		}
		return true
	}
	return v.IsZero()
}

// name writes the name of a member, and its colon.
func (w *writer) name(name string) {
	begin := len(w.out)
	var valid bool
	w.out, valid = appendText(w.out, name)
	if w.pass != answering && (!valid || w.mustEscape(name)) {
		w.out = w.out[:begin]
		w.text(name)
		w.out = appendQuoted(w.out[:begin], keyPrefix+string(w.out[begin:]))
		w.marked = true
	}
	w.out = append(w.out, ':')
}

func (w *writer) mustEscape(name string) bool {
	if !strings.HasPrefix(name, tagPrefix) {
		return false
	}
	w.lookalike = true
	return w.escapes
}
