package coracle

import (
	"bytes"
	"encoding/base64"
	"math/big"
	"reflect"
	"time"
	"unsafe"
)

// A reader decodes JSON into existing values. A field that is missing from the JSON keeps its initial value. The reader
// never writes through a pointer, map or slice of the initial value; it allocates a replacement.
type reader struct {
	scanner
	// state is nil for a command.
	state *keeper
	// maxRole is the highest role of the fields that are read. marked is true if the input may contain tags.
	maxRole role
	marked  bool
	// strict is true for method arguments, which must contain every field that the schema requires.
	strict bool
	// isAnswer is true for another machine's result, which may have unknown fields and names in snake case.
	isAnswer bool
	// borrows is true if decoded strings may share memory with the input, because neither outlives the call.
	borrows bool
	// within is the name of the innermost tag, and note is the annotation of an enclosing `~#as` tag.
	within, note string
	*loader
}

// loader is the part of a reader that only a state needs.
type loader struct {
	root   sharedObject
	shared []sharedObject
	// loaded lists the shared objects in the order in which they were read.
	loaded []*sharedObject
	// filling is the address of the shared map or slice that is read next.
	filling  unsafe.Pointer
	deferred []func()
}

// readFrom runs read on a different input, and then resumes the current input.
func (r *reader) readFrom(text []byte, read func()) {
	outer, pos := r.text, r.pos
	r.text, r.pos = text, 0
	if r.depth > r.limit {
		r.fail("nested too deep")
	} else if r.err == nil {
		read()
		r.end()
	}
	if r.text, r.pos = outer, pos; r.err != nil {
		r.pos = len(outer)
	}
}

func (r *reader) value(p *plan, at unsafe.Pointer) {
	if r.anyValue(p, at); p.enum != nil {
		r.checkEnum(p, at)
	}
}

func (r *reader) anyValue(p *plan, at unsafe.Pointer) {
	switch {
	case r.err != nil:
	case p.kind == kindInterface:
		r.dynamic(p, at)
	case p.kind == kindTable && r.state != nil && served.hasTables():
		served.tables.adopt(r, *(*tableID)(at))
	case p.kind == kindHook:
		saved := p.elem.allocate()
		if r.whole(func() { r.value(p.elem, saved) }); r.err == nil {
			if err := p.hook.load(at, saved); err != nil {
				r.fail("%v", err)
			}
		}
	case p.delegate != nil && r.isForDelegate(p):
		r.value(p.delegate.plan, unsafe.Add(at, p.delegate.offset))
	case r.marked && r.nextTag() != "":
		r.tagged(p, at)
	case (p.readsJSON || p.readsText) && r.byMethod(p, at):
	default:
		r.bare(p, at)
	}
}

// isForDelegate reports whether the next value encodes only the embedded field, as encoding/json would write it.
func (r *reader) isForDelegate(p *plan) bool {
	if (p.readsJSON || p.readsText) && (r.state == nil || p.paired || p.readsJSON && r.maxRole != excluded) {
		return false
	}
	if tag := r.nextTag(); p.wraps(r.state != nil) || r.peek() != '{' || tag != "" {
		return p.wraps(r.state != nil) || tag != "ref" && tag != "class" && tag != "as" && r.peek() != 'n'
	}
	delegate := p.delegate.plan
	if delegate.kind == kindPointer {
		delegate = delegate.elem
	}
	if !delegate.readsJSON {
		return false
	}
	ahead := r.scanner
	members, _ := membersOf(p, ahead.skip())
	_, hasOthers := members[nil]
	return hasOthers && members[p.delegate] == nil && (r.state != nil || len(members) == 1)
}

func (r *reader) bare(p *plan, at unsafe.Pointer) {
	c := r.peek()
	if c == 'n' && r.word("null") {
		if p.isReference() || p.kind == kindRaw && r.state != nil || p.kind == kindNone {
			p.value(at).SetZero()
		} else if p.kind == kindRaw {
			*(*[]byte)(at) = []byte("null")
		} else if r.state != nil || r.strict {
			r.fail("a %v cannot be null", p.typ)
		}
		return
	}
	if c == '{' && r.state == nil && (p.kind == kindTime || p.typ == durationType) {
		r.fromRust(p, at)
		return
	}
	switch p.kind {
	case kindBool:
		if *(*bool)(at) = r.word("true"); !*(*bool)(at) && !r.word("false") {
			r.mismatch("true or false")
		}
	case kindInt, kindUint, kindFloat, kindBigInt, kindNumber:
		if c == '"' {
			r.numberInText(p, at)
		} else if text := r.number(); r.err == nil {
			r.setNumber(p, at, text)
		}
	case kindString:
		*(*string)(at) = string(r.quoted())
	case kindRaw:
		*(*[]byte)(at) = bytes.Clone(r.untagged(p))
	case kindTime:
		if text := r.quoted(); r.err == nil {
			if t, err := r.parseTime(string(text)); err != nil {
				r.fail("%s", err.what)
			} else {
				*(*time.Time)(at) = t
			}
		}
	case kindBigFloat:
		r.bigFloat((*big.Float)(at))
	case kindPointer:
		r.pointerTarget(p, at)
	case kindSlice:
		r.slice(p, at)
	case kindArray:
		r.array(p, at)
	case kindMap:
		// Copy the initial map's reference first, because the variable is about to receive the new map.
		first, made := reflect.ValueOf(p.value(at).Interface()), reflect.MakeMap(p.typ)
		if p.value(at).Set(made); r.isFilling(at) {
			r.readOrDefer(func() { r.readMap(p, made, first) })
		} else {
			r.readMap(p, made, first)
		}
	case kindStruct:
		r.object(p, at)
	default:
		r.fail("a %v is no data", p.typ)
	}
	if p.isReference() && r.state != nil && r.state.isRow && !r.borrows {
		r.state.parts = append(r.state.parts, referenceAt(p, at))
	}
}

// numberInText reads a number that is encoded as a string, such as a duration, a big integer or NaN.
func (r *reader) numberInText(p *plan, at unsafe.Pointer) {
	begin := r.pos
	text := r.quoted()
	isSpecial := string(text) == "NaN" || string(text) == "Infinity" || string(text) == "-Infinity"
	switch {
	case r.err != nil:
	case p.typ == durationType || r.within == "duration" && p.kind == kindInt && p.size == 8:
		length, ok := parseDuration(string(text))
		if *(*time.Duration)(at) = length; !ok {
			r.fail("%.*q does not fit in time.Duration", maxShown, text)
		}
	case p.kind == kindBigInt, p.kind == kindNumber, r.within == "int",
		p.kind == kindFloat && r.state != nil && (isSpecial || r.within == "float"):
		r.setNumber(p, at, text)
	default:
		r.pos = begin
		r.mismatch("a number")
	}
}

func (r *reader) pointerTarget(p *plan, at unsafe.Pointer) {
	made := p.elem.clone(target(at))
	*(*unsafe.Pointer)(at) = made
	r.value(p.elem, made)
}

// isFilling reports whether a map or a slice is a shared object. Others may refer to it before it is read to its end.
func (r *reader) isFilling(at unsafe.Pointer) bool { return r.loader != nil && r.filling == at }

func (r *reader) slice(p *plan, at unsafe.Pointer) {
	if p.elem.kind == kindUint && p.elem.size == 1 && r.peek() == '"' {
		*(*[]byte)(at) = r.bytes()
		return
	}
	v := p.value(at)
	if r.isFilling(at) {
		ahead, count := r.scanner, 0
		for ahead.enter('['); ahead.more(']', count); count++ {
			ahead.skip()
		}
		v.Set(reflect.MakeSlice(p.typ, count, count))
		first := target(at)
		r.readOrDefer(func() { r.items(p.elem, first, count) })
		return
	}
	v.SetZero()
	header := (*sliceHeader)(at)
	r.enter('[')
	for n := 0; r.more(']', n); n++ {
		if n == header.capacity {
			v.Grow(max(1, n/2))
		}
		header.length++
		if r.value(p.elem, p.elem.item(header.first, n)); r.err != nil {
			r.err.inItem(n)
		}
	}
	if header.length == 0 {
		v.Set(reflect.MakeSlice(p.typ, 0, 0))
	}
}

func (r *reader) bytes() []byte {
	text := r.quoted()
	list, err := base64.StdEncoding.AppendDecode([]byte{}, text)
	if err != nil {
		r.fail("want base64, not %.*q", maxShown, text)
	}
	return list
}

func (r *reader) array(p *plan, at unsafe.Pointer) {
	if p.elem.kind != kindUint || p.elem.size != 1 || r.peek() != '"' {
		r.items(p.elem, at, p.length)
	} else if list := r.bytes(); len(list) == p.length {
		copy(unsafe.Slice((*byte)(at), p.length), list)
	} else {
		r.fail("want %d bytes, not %d", p.length, len(list))
	}
}

func (r *reader) items(elem *plan, first unsafe.Pointer, room int) {
	r.enter('[')
	n := 0
	for ; r.more(']', n); n++ {
		if n == room {
			r.fail("want at most %d items", room)
		} else if r.value(elem, elem.item(first, n)); r.err != nil {
			r.err.inItem(n)
		}
	}
	if r.strict && n < room {
		r.fail("want %d items, not %d", room, n)
	}
}

// nextTag returns the name of the next tag without consuming it, or "" if the next value is not a tag.
func (r *reader) nextTag() string {
	if !r.marked || r.peek() != '{' {
		return ""
	}
	if rest := r.text[r.pos:]; len(rest) > 2 && rest[1] == '"' && rest[2] != tagPrefix[0] {
		return ""
	}
	ahead := r.scanner
	ahead.pos++
	if !ahead.word(`"` + tagPrefix) {
		return ""
	}
	word, _, _ := bytes.Cut(ahead.text[ahead.pos:min(len(ahead.text), ahead.pos+maxShown)], []byte(`"`))
	if bytes.HasPrefix(word, []byte(":")) {
		return ""
	}
	return string(word)
}

// inTag consumes the next tag, and calls bare to read its content.
func (r *reader) inTag(word string, bare func()) {
	r.enter('{')
	r.name()
	r.within = word
	bare()
	r.within = ""
	r.leave('}')
}

// namedValue reads the [name, value] content of a `~#as` or `~#class` tag.
func (r *reader) namedValue(value func(name string)) {
	r.enter('[')
	name := string(r.quoted())
	r.expect(',')
	if r.within = ""; r.err == nil {
		value(name)
	}
	r.leave(']')
}

// cutText reads a `~#text` tag, which holds a string that is not UTF-8, if that tag comes next.
func (r *reader) cutText() (text []byte, found bool) {
	if found = r.nextTag() == "text"; found {
		r.inTag("text", func() { text = r.bytes() })
	}
	return text, found
}

// tagged decodes a tag into a variable of a known type.
func (r *reader) tagged(p *plan, at unsafe.Pointer) {
	word := r.nextTag()
	isNamed := word == "as" || word == "class"
	isAboutPointer := word == "ref" || word == "part" || word == "some" || word == "undefined" ||
		isNamed && p.leadsToObject()
	if p.kind == kindPointer && !isAboutPointer {
		r.pointerTarget(p, at)
		return
	}
	r.inTag(word, func() {
		switch {
		case word == "ref":
			r.within = ""
			r.ref(p, at)
		case word == "part":
			r.part(p, at)
		case word == "some" && p.kind == kindPointer:
			r.pointerTarget(p, at)
		case isNamed:
			r.namedValue(func(name string) {
				r.note = name
				r.value(p, at)
				r.note = ""
			})
		case word == "text" && p.paired && p.readsText:
			r.unmarshalText(p, at, r.bytes())
		case word == "text" && (p.kind == kindString || p.kind == kindNumber) && !p.paired &&
			(!p.readsOnly || r.maxRole == excluded):
			*(*string)(at) = string(r.bytes())
		case word == "bytes" && p.kind == kindRaw:
			*(*[]byte)(at) = r.bytes()
		case !p.acceptsTag(word):
			r.fail("a %v cannot hold a value with the tag %s%s", p.typ, tagPrefix, word)
		default:
			r.value(p, at)
		}
	})
}

// leadsToObject reports whether the type is a pointer to a struct that is encoded field by field.
func (p *plan) leadsToObject() bool {
	return p.kind == kindPointer && p.elem.kind == kindStruct && p.elem.delegate == nil
}

// acceptsTag reports whether the content of a tag can be decoded into this type without changing its meaning.
func (p *plan) acceptsTag(word string) bool {
	switch word {
	case "undefined":
		return true
	case "bytes":
		return p.kind == kindSlice || p.kind == kindArray || p.paired
	case "float":
		return p.kind == kindFloat || p.paired
	case "int":
		return p.kind != kindString && p.kind != kindRaw && p.typ != durationType
	case "decimal", "time", "date", "duration", "uuid", "set", "tuple", "map":
		return p.kind != kindRaw && !(p.isBytes && !p.paired)
	}
	return false
}
