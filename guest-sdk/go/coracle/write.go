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
	// maxDepth is the maximum nesting depth of the output, and equals the limit of encoding/json.
	maxDepth = 10_000
	// chunkBytes is the size of the chunks that buffer a snapshot. A single slice would be copied each time it grows.
	chunkBytes     = 64 << 10
	fullChunkBytes = chunkBytes * 15 / 16
	// A tag is an object such as {"~#bytes":...} for a value that plain JSON cannot represent. tagPrefix starts the
	// name of each tag, and keyPrefix starts each escaped key. See docs/reference/state-form.md.
	tagPrefix = "~#"
	keyPrefix = "~#:"
)

// A pass is a writer's mode, which determines how pointers, maps and slices are handled.
type pass uint8

const (
	// plainPass writes JSON without tags, for results, events and arguments.
	plainPass pass = iota
	// treePass writes a state on the assumption that nothing is shared, and fails at the first shared object.
	treePass
	// surveyPass finds the shared objects. Its output is discarded.
	surveyPass
	// graphPass writes a state with references to the objects that surveyPass found.
	graphPass
	// sortKeyPass writes enough of a map entry to sort by.
	sortKeyPass
)

// A use is the destination of the output of plainPass, which determines how some numbers are written.
type use uint8

const (
	forClient use = iota
	// forResult goes to a client, or to the sender of a message.
	forResult
	forMessage
	forTimer
	// forOldTimer reproduces the timer names of SDKs up to 0.3.0, which altered some numbers.
	forOldTimer
	// forTimerKey writes times in UTC, so that a harness can compare timers by value.
	forTimerKey
)

// A writer encodes values as JSON. Its output is invalid once err is set.
type writer struct {
	out    []byte
	chunks [][]byte
	pass   pass
	use    use
	// typed is true if a schema describes the output. Nil slices and maps are then written as empty instead of null.
	typed bool
	// maxRole is the highest role of the fields that are written.
	maxRole role
	depth   int
	err     *fault
	// state is nil in plainPass.
	state *keeper
	graph

	// marked is true if the output contains a tag or an escaped key, and so needs a header line.
	marked bool
	// hasTagLikeKey is true if a key starts with tagPrefix. Such keys are escaped only if escapes is set.
	hasTagLikeKey, escapes bool
	// nonstandard is true if encoding/json might not decode the output to the original value.
	nonstandard bool
	// needsCheck is true if only keeper.roundTrips can determine whether the output restores the state exactly.
	needsCheck bool
}

func (w *writer) fail(format string, values ...any) {
	if w.err == nil {
		w.err = faultf(format, values...)
	}
}

func (w *writer) add(text string) { w.out = append(w.out, text...) }

// open writes an opening bracket. It returns false after an error, such as exceeding maxDepth.
func (w *writer) open(bracket byte) bool {
	w.out = append(w.out, bracket)
	if w.depth++; w.depth > maxDepth {
		w.needsGraph = true
		w.fail("nested more than %d deep, or a cycle", maxDepth)
	}
	return w.err == nil
}

func (w *writer) close(bracket byte) {
	w.out = append(w.out, bracket)
	w.depth--
}

// separate writes the comma before an item if needed, and starts a new chunk if the current chunk is full.
func (w *writer) separate(written int) {
	if written > 0 {
		w.out = append(w.out, ',')
	}
	if len(w.out) < fullChunkBytes || w.pass == plainPass || w.pass == sortKeyPass {
		return
	}
	if w.pass == surveyPass {
		w.out = w.out[:0]
		return
	}
	w.chunks, w.out = append(w.chunks, w.out), make([]byte, 0, chunkBytes)
}

// tag wraps the output of bare in a tag. plainPass writes only the content.
func (w *writer) tag(word string, bare func()) {
	if w.pass == plainPass {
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

// tagNamed writes a tag whose content is [name, value].
func (w *writer) tagNamed(word, name string, value func()) {
	if w.pass == plainPass {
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
		w.nonstandard = true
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
	if w.out, valid = appendText(w.out, text); !valid && w.pass != plainPass {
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

// contents writes the target of a pointer, slice or map.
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

// pointerTarget writes a pointer's target inline. It adds a `~#some` tag if the target, such as null, could be mistaken
// for the pointer itself.
func (w *writer) pointerTarget(p *plan, at unsafe.Pointer) {
	chunks, begin := len(w.chunks), len(w.out)
	w.value(p.elem, target(at))
	if w.err != nil || len(w.chunks) != chunks || w.pass == surveyPass {
		return
	}
	written := w.out[begin:]
	begins := func(word string) bool { return bytes.HasPrefix(written, []byte(`{"`+tagPrefix+word+`"`)) }
	if written[0] == 'n' || w.marked && len(written) > 2 && written[2] == '~' &&
		(begins("ref") || begins("part") || begins("some")) {
		bare := string(written)
		w.out = w.out[:begin]
		w.tag("some", func() { w.add(bare) })
	}
}

func (w *writer) object(p *plan, at unsafe.Pointer) {
	if p.delegate != nil {
		if p.wraps(w.pass != plainPass) {
			w.value(p.delegate.plan, unsafe.Add(at, p.delegate.offset))
			return
		}
		w.nonstandard = true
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

// members writes fields as object members. It takes and returns the number of members written so far.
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
			if before := written; w.canInline(f, at) {
				if written = w.members(f.inner, target(at), written); w.err != nil {
					return written
				}
				if written == before && w.pass != plainPass {
					// Without any member, the pointer would be restored as nil.
					w.separate(written)
					w.add(f.label + "{}")
					written, w.nonstandard = written+1, true
				}
				continue
			}
		}
		if (f.role != public || f.omitEmpty || f.omitZero) && w.omits(f, at) {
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
		if f.quoted && w.pass != surveyPass {
			w.quote(begin)
		}
	}
	return written
}

// quote applies the `string` tag option, unless the value is null or has a tag.
func (w *writer) quote(begin int) {
	if c := w.out[begin]; c != 'n' && c != '{' {
		w.out = quoteFrom(w.out, begin)
	}
}

func quoteFrom(out []byte, begin int) []byte {
	return appendQuoted(out[:begin], strings.TrimSuffix(string(out[begin:]), string(durationMark)))
}

// omits reports whether a field is skipped. A state omits a public field only if it would be restored unchanged.
func (w *writer) omits(f *field, at unsafe.Pointer) bool {
	if w.pass == plainPass {
		return f.role != public || f.isOmittedByTag(at)
	}
	w.nonstandard = true
	if f.role != public {
		w.needsCheck = w.needsCheck || f.role == private
		if f.role == excluded && w.state.isRow && w.maxRole < excluded && !isZero(f.plan.value(at)) {
			warnOnce("a table does not store the field " + f.selector + ", because it has the tag `json:\"-\"`")
		}
		return f.role > w.maxRole || f.role == excluded && !canBeSaved(f.plan)
	}
	if !f.mayBeOmitted() || !f.isOmittedByTag(at) {
		return false
	}
	// Rows include zero values, because an index treats a missing field as null.
	if w.state.isRow && !f.plan.isReference() {
		return false
	}
	first := w.state.firstValue(at)
	if first != nil && f.staysMap(first) {
		return target(at) != nil && f.plan.value(at).Len() == 0
	}
	// Write a zero that overrides an initial value, so that it survives if a later build removes the tag option.
	return isZero(f.plan.value(at)) && (first == nil || f.plan.isReference() || isZero(f.plan.value(first)))
}

// isZero is like reflect.Value.IsZero, but returns false for negative zero.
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
	if w.pass != plainPass && (!valid || w.mustEscape(name)) {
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
	w.hasTagLikeKey = true
	return w.escapes
}
