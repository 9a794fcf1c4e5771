package coracle

import (
	"bytes"
	"encoding/base64"
	"math/big"
	"reflect"
	"time"
	"unsafe"
)

// A reader fills values from JSON. What a value has before is its first value: a field that the JSON lacks keeps that. Nothing is
// written behind a pointer, into a map or into a slice that was there before.
type reader struct {
	scanner
	// state is nil for a command.
	state *keeper
	// sees is the last role of the fields that are read.
	sees   role
	marked bool
	// strict: the arguments of a method are read, which must have all that the schema requires.
	strict bool
	// isAnswer: another machine's result is read, which may have more fields, and names in snake case.
	isAnswer bool
	// borrows: strings may share memory with the text, because neither outlives the call.
	borrows bool
	// within is the word of the innermost tag, and note the name in a `~#as` around the value.
	within, note string
	*loader
}

// loader is the part of a reader that only a state needs.
type loader struct {
	root   sharedObject
	shared []sharedObject
	// loaded are the shared objects that were read, in that order.
	loaded []*sharedObject
	// filling is the holder of the shared map or slice that comes next.
	filling unsafe.Pointer
	later   []func()
}

// readFrom reads from another text, and then goes on with this one.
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
		saved := p.elem.fresh()
		if r.whole(func() { r.value(p.elem, saved) }); r.err == nil {
			if err := p.hook.load(at, saved); err != nil {
				r.fail("%v", err)
			}
		}
	case p.heir != nil && r.isForHeir(p):
		r.value(p.heir.plan, unsafe.Add(at, p.heir.offset))
	case r.marked && r.nextTag() != "":
		r.tagged(p, at)
	case (p.readsJSON || p.readsText) && r.byMethod(p, at):
	default:
		r.bare(p, at)
	}
}

// isForHeir tells whether the next value is only that of the embedded field, as encoding/json has it.
func (r *reader) isForHeir(p *plan) bool {
	if (p.readsJSON || p.readsText) && (r.state == nil || p.paired || p.readsJSON && r.sees != excluded) {
		return false
	}
	if tag := r.nextTag(); p.wraps(r.state != nil) || r.peek() != '{' || tag != "" {
		return p.wraps(r.state != nil) || tag != "ref" && tag != "class" && tag != "as" && r.peek() != 'n'
	}
	heir := p.heir.plan
	if heir.kind == kindPointer {
		heir = heir.elem
	}
	if !heir.readsJSON {
		return false
	}
	ahead := r.scanner
	members, _ := membersOf(p, ahead.skip())
	_, hasOthers := members[nil]
	return hasOthers && members[p.heir] == nil && (r.state != nil || len(members) == 1)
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
		r.behindPointer(p, at)
	case kindSlice:
		r.slice(p, at)
	case kindArray:
		r.array(p, at)
	case kindMap:
		// The first value is copied, for the variable gets the new map.
		first, made := reflect.ValueOf(p.value(at).Interface()), reflect.MakeMap(p.typ)
		if p.value(at).Set(made); r.isFilling(at) {
			r.soon(func() { r.readMap(p, made, first) })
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

// numberInText reads the bare forms that numbers have beside those of JSON.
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

func (r *reader) behindPointer(p *plan, at unsafe.Pointer) {
	made := p.elem.clone(target(at))
	*(*unsafe.Pointer)(at) = made
	r.value(p.elem, made)
}

// isFilling tells whether a map or a slice is a shared object. Others may refer to it before it is read to its end.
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
		r.soon(func() { r.items(p.elem, first, count) })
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

// nextTag returns the word of the tag that comes next, or "".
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

// inTag reads the tag that comes next. bare reads its bare form.
func (r *reader) inTag(word string, bare func()) {
	r.enter('{')
	r.name()
	r.within = word
	bare()
	r.within = ""
	r.leave('}')
}

// namedValue reads the bare form of a `~#as` or a `~#class`.
func (r *reader) namedValue(value func(name string)) {
	r.enter('[')
	name := string(r.quoted())
	r.expect(',')
	if r.within = ""; r.err == nil {
		value(name)
	}
	r.leave(']')
}

// cutText reads a text that is not UTF-8, if one comes next.
func (r *reader) cutText() (text []byte, found bool) {
	if found = r.nextTag() == "text"; found {
		r.inTag("text", func() { text = r.bytes() })
	}
	return text, found
}

// tagged reads a tag where a type says what to make of it.
func (r *reader) tagged(p *plan, at unsafe.Pointer) {
	word := r.nextTag()
	isNamed := word == "as" || word == "class"
	isAboutPointer := word == "ref" || word == "part" || word == "some" || word == "undefined" || isNamed && p.leadsToObject()
	if p.kind == kindPointer && !isAboutPointer {
		r.behindPointer(p, at)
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
			r.behindPointer(p, at)
		case isNamed:
			r.namedValue(func(name string) {
				r.note = name
				r.value(p, at)
				r.note = ""
			})
		case word == "text" && p.paired && p.readsText:
			r.unmarshalText(p, at, r.bytes())
		case word == "text" && (p.kind == kindString || p.kind == kindNumber) && !p.paired && (!p.rereads || r.sees == excluded):
			*(*string)(at) = string(r.bytes())
		case word == "bytes" && p.kind == kindRaw:
			*(*[]byte)(at) = r.bytes()
		case !p.takes(word):
			r.fail("a %v cannot hold a value with the tag %s%s", p.typ, tagPrefix, word)
		default:
			r.value(p, at)
		}
	})
}

// leadsToObject is true of a pointer to a struct that is written with its fields.
func (p *plan) leadsToObject() bool {
	return p.kind == kindPointer && p.elem.kind == kindStruct && p.elem.heir == nil
}

// takes tells whether the bare form of a tag means the same to a type.
func (p *plan) takes(word string) bool {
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
