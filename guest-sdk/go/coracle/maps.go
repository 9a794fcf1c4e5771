package coracle

import (
	"bytes"
	"cmp"
	"encoding"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unsafe"
)

// An entry holds the sort key of a map entry, and the entry's index in the copied keys and values.
type entry struct {
	name  string
	index int
}

// entries writes a map in sorted order: as an object if each key has a distinct name, or else as an array of pairs.
func (w *writer) entries(p *plan, at unsafe.Pointer) {
	m := p.value(at)
	count := m.Len()
	keys := reflect.MakeSlice(reflect.SliceOf(p.key.typ), count, count)
	values := reflect.MakeSlice(reflect.SliceOf(p.elem.typ), count, count)
	firstKey, firstValue := keys.UnsafePointer(), values.UnsafePointer()
	entries := make([]entry, count)
	named := p.key.hasNames(w.pass != plainPass)
	for index, all := 0, m.MapRange(); all.Next(); index++ {
		keys.Index(index).SetIterKey(all)
		values.Index(index).SetIterValue(all)
		if entries[index].index = index; named {
			entries[index].name, named = w.keyName(p.key, p.key.item(firstKey, index))
		}
	}
	if named {
		slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.name, b.name) })
		for index := 1; index < count && p.key.kind != kindString && w.pass != plainPass; index++ {
			named = named && entries[index-1].name != entries[index].name
		}
	}
	if !named {
		w.sortPairs(p, entries, firstKey, firstValue)
	}
	if w.restoreOrder(m, keys, entries); !named {
		w.pairs(p, entries, firstKey, firstValue)
		return
	}
	if !w.open('{') {
		return
	}
	for written, entry := range entries {
		w.separate(written)
		if w.name(entry.name); p.key.typ == durationType {
			w.markDurationKey()
		}
		if w.value(p.elem, p.elem.item(firstValue, entry.index)); w.err != nil {
			w.err.inEntry(entry.name)
			return
		}
	}
	w.close('}')
}

// hasNames reports whether map keys of this type can be written as JSON member names.
func (p *plan) hasNames(inState bool) bool {
	switch {
	case p.kind == kindString || p.kind == kindNumber || p.kind == kindInt || p.kind == kindUint || p.kind == kindTime:
		return true
	case p.wraps(inState):
		return p.delegate.plan.hasNames(inState)
	case inState:
		return p.writesText && p.readsText
	}
	return p.writesText || p.readsText || p.typ.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// keyName returns the member name for a map key, or false if a name would lose information.
func (w *writer) keyName(p *plan, at unsafe.Pointer) (string, bool) {
	switch {
	case p.kind == kindString || p.kind == kindNumber:
		w.nonstandard = w.nonstandard || p.readsText
		return *(*string)(at), true
	case p.writesText && (p.readsText || w.pass == plainPass):
		return w.marshalText(p, at), true
	case p.kind == kindInt:
		w.nonstandard = w.nonstandard || p.readsText
		return strconv.FormatInt(loadInt(at, p.size), 10), true
	case p.kind == kindUint:
		w.nonstandard = w.nonstandard || p.readsText
		return strconv.FormatUint(loadUint(at, p.size), 10), true
	case p.kind == kindTime:
		name, fixedZone := w.formatTime(*(*time.Time)(at))
		return name, !fixedZone
	case p.delegate != nil && p.wraps(w.pass != plainPass):
		return w.keyName(p.delegate.plan, unsafe.Add(at, p.delegate.offset))
	case p.kind == kindPointer && target(at) != nil:
		return w.keyName(p.elem, target(at))
	}
	return "", false
}

func (w *writer) sortPairs(p *plan, entries []entry, firstKey, firstValue unsafe.Pointer) {
	for index := range entries {
		entries[index] = entry{w.sortKey(p.key, p.key.item(firstKey, index)), index}
	}
	slices.SortFunc(entries, func(a, b entry) int {
		if a.name != b.name {
			return strings.Compare(a.name, b.name)
		}
		return cmp.Compare(w.sortKey(p.elem, p.elem.item(firstValue, a.index)),
			w.sortKey(p.elem, p.elem.item(firstValue, b.index)))
	})
}

func (w *writer) pairs(p *plan, entries []entry, firstKey, firstValue unsafe.Pointer) {
	w.tag("map", func() {
		if !w.open('[') {
			return
		}
		for written, entry := range entries {
			w.separate(written)
			if w.open('[') {
				w.value(p.key, p.key.item(firstKey, entry.index))
				w.add(",")
				w.value(p.elem, p.elem.item(firstValue, entry.index))
				w.close(']')
			}
			if w.err != nil {
				w.err.inEntry(entry.name)
				return
			}
		}
		w.close(']')
	})
}

// readMap fills the new map m. An entry with the same key in the map first supplies the initial value.
func (r *reader) readMap(p *plan, m, first reflect.Value) {
	keyAt, valueAt := p.key.allocate(), p.elem.allocate()
	key, value := p.key.value(keyAt), p.elem.value(valueAt)
	hasFirst := first.Len() > 0
	closing, isSet := byte('}'), false
	// The JavaScript SDK writes pairs for some keys that Go writes as names, such as times.
	takesPairs := (r.strict || r.isAnswer) && p.key.kind != kindString
	if r.peek() == '[' && (r.state != nil || takesPairs || !p.key.hasNames(false)) {
		closing = ']'
		r.enter('[')
		isSet = r.state != nil && r.within != "map" &&
			(p.elem.size == 0 || p.elem.kind == kindBool && (r.within == "set" || r.peek() != '['))
	} else {
		r.enter('{')
	}
	r.within = ""
	for n := 0; r.more(closing, n); n++ {
		key.SetZero()
		value.SetZero()
		var name []byte
		if closing == '}' {
			name = r.name()
			if r.key(p.key, keyAt, name); p.key.enum != nil {
				r.checkEnum(p.key, keyAt)
			}
		} else {
			if !isSet {
				r.enter('[')
			}
			r.value(p.key, keyAt)
		}
		if r.err == nil && p.key.kind > kindBigFloat && !key.Comparable() {
			r.fail("a list or a map cannot be a key")
		}
		if hasFirst && r.err == nil {
			if found := first.MapIndex(key); found.IsValid() {
				value.Set(found)
			}
		}
		switch {
		case closing == '}':
			r.value(p.elem, valueAt)
		case !isSet:
			r.expect(',')
			r.value(p.elem, valueAt)
			r.leave(']')
		case p.elem.kind == kindBool:
			value.SetBool(true)
		}
		if r.err == nil {
			if m.SetMapIndex(key, value); m.Len() != n+1 {
				r.fail("the key comes twice")
			} else if r.state != nil && r.state.orders != nil {
				r.state.orders.record(m, key, n)
			}
		}
		if r.err != nil {
			if closing == '}' {
				r.err.inEntry(string(name))
			} else {
				r.err.inItem(n)
			}
			return
		}
	}
}

// key reads a key from the name of a member.
func (r *reader) key(p *plan, at unsafe.Pointer, name []byte) {
	isInteger := p.kind == kindInt || p.kind == kindUint
	switch {
	case r.err != nil:
	case r.marked && bytes.HasPrefix(name, []byte(keyPrefix)):
		r.readFrom(name[len(keyPrefix):], func() {
			if r.peek() == '"' {
				r.plainKey(p, at, r.quoted())
			} else if text, isText := r.cutText(); isText {
				r.plainKey(p, at, text)
			} else {
				r.value(p, at)
			}
		})
	case r.marked && bytes.HasPrefix(name, []byte(tagPrefix)):
		r.fail("a tag stands among keys")
	case p.typ == durationType && r.state == nil && !isWhole(name):
		r.foreignDurationKey(p, at, name)
	case isInteger && (!p.readsText || r.state != nil && !p.writesText && isNumber(name)):
		r.setNumber(p, at, name)
	default:
		r.plainKey(p, at, name)
	}
}

func (r *reader) plainKey(p *plan, at unsafe.Pointer, name []byte) {
	isText := p.kind == kindString || p.kind == kindNumber
	switch {
	case isText && (r.state != nil || !p.readsText):
		*(*string)(at) = string(name)
	case p.readsText:
		r.unmarshalText(p, at, name)
	case p.kind != kindInterface && p.kind != kindHook && !p.hasNames(false) && isJSON(name, r.limit):
		r.readFrom(name, func() { r.value(p, at) })
	default:
		r.readFrom(appendQuoted(nil, string(name)), func() { r.value(p, at) })
	}
}
