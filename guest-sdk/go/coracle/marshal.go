package coracle

// Handles json.RawMessage and types that have their own marshalling methods.

import (
	"bytes"
	"encoding"
	"encoding/json"
	"reflect"
	"unicode/utf8"
	"unsafe"
)

// byMethod writes a value with the type's marshal method, and reports whether it did. In a state, the method is used
// only if the type also has an unmarshal method.
func (w *writer) byMethod(p *plan, at unsafe.Pointer) bool {
	switch {
	case w.pass == plainPass:
		if !p.writesJSON && !p.writesText {
			return false
		}
	case !p.paired:
		if p != w.state.plan || at != w.state.root {
			w.nonstandard, w.needsCheck = true, w.needsCheck || p.readsOnly
		}
		return false
	case p.kind == kindMap && target(at) != nil:
		w.reference(p, at)
		return true
	}
	w.marshal(p, at)
	return true
}

func (w *writer) marshal(p *plan, at unsafe.Pointer) {
	if !p.writesJSON {
		w.text(w.marshalText(p, at))
		return
	}
	text, err := p.receiver(at).(json.Marshaler).MarshalJSON()
	switch {
	case err != nil:
		w.fail("MarshalJSON of %v: %v", p.typ, err)
	case !isJSON(text, maxDepth-w.depth):
		w.fail("MarshalJSON of %v gives no JSON", p.typ)
	case w.pass != plainPass && !p.readsJSON && bytes.TrimSpace(text)[0] != '"':
		if p.writesText {
			w.text(w.marshalText(p, at))
		} else {
			w.fail("UnmarshalText of %v cannot read what its MarshalJSON gives", p.typ)
		}
	case w.pass != plainPass && hasReplacement(text) && hasInvalidUTF8(p.value(at), map[unsafe.Pointer]bool{}):
		w.fail("MarshalJSON of %v replaces a string that is not UTF-8; a []byte would keep it", p.typ)
	default:
		w.out = compact(w.out, text, w.escapedName)
	}
}

func (w *writer) marshalText(p *plan, at unsafe.Pointer) string {
	text, err := p.receiver(at).(encoding.TextMarshaler).MarshalText()
	if err != nil {
		w.fail("MarshalText of %v: %v", p.typ, err)
	}
	return string(text)
}

func (w *writer) escapedName(name []byte) (string, bool) {
	if !w.mustEscape(string(name[:min(len(name), len(tagPrefix))])) {
		return "", false
	}
	return keyPrefix + string(appendQuoted(nil, string(name))), true
}

// hasReplacement looks for U+FFFD, which encoding/json substitutes for invalid UTF-8. Go 1.27 no longer escapes it.
func hasReplacement(text []byte) bool {
	return bytes.Contains(text, []byte(`\ufffd`)) || bytes.Contains(text, []byte("\ufffd"))
}

func hasInvalidUTF8(v reflect.Value, seen map[unsafe.Pointer]bool) (broken bool) {
	if kind := v.Kind(); kind == reflect.Pointer || kind == reflect.Map {
		if seen[v.UnsafePointer()] {
			return false
		}
		seen[v.UnsafePointer()] = true
	}
	switch v.Kind() {
	case reflect.String:
		return !utf8.ValidString(v.String())
	case reflect.Pointer, reflect.Interface:
		return hasInvalidUTF8(v.Elem(), seen)
	case reflect.Struct:
		for i := 0; i < v.NumField() && !broken; i++ {
			broken = hasInvalidUTF8(v.Field(i), seen)
		}
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len() && !broken; i++ {
			broken = hasInvalidUTF8(v.Index(i), seen)
		}
	case reflect.Map:
		for entries := v.MapRange(); !broken && entries.Next(); {
			broken = hasInvalidUTF8(entries.Key(), seen) || hasInvalidUTF8(entries.Value(), seen)
		}
	}
	return broken
}

// raw writes a json.RawMessage. A state preserves the exact bytes, in base64 if they cannot be embedded in one line of
// JSON.
func (w *writer) raw(text []byte) {
	valid := isJSON(text, maxDepth-w.depth)
	switch {
	case text == nil:
		w.add("null")
		return
	case w.pass == plainPass && valid:
		w.out = compact(w.out, text, w.escapedName)
		return
	case w.pass == plainPass:
		w.fail("a json.RawMessage has no JSON")
		return
	}
	if valid && utf8.Valid(text) && text[0] != 'n' && len(bytes.TrimSpace(text)) == len(text) &&
		!bytes.ContainsAny(text, "\r\n") {
		begin, escaped := len(w.out), false
		w.out = compact(w.out, text, func(name []byte) (string, bool) {
			escaped = w.mustEscape(string(name)) || escaped
			return "", false
		})[:begin]
		if !escaped {
			w.out = append(w.out, text...)
			return
		}
	}
	w.tag("bytes", func() { w.bytes(text) })
}

// byMethod reads a value with the type's unmarshal method, and reports whether it did.
func (r *reader) byMethod(p *plan, at unsafe.Pointer) bool {
	if !p.readsJSON && !p.readsText || r.state != nil && !p.paired && r.maxRole == excluded {
		return false
	}
	var err error
	switch {
	case p.readsJSON:
		text := r.untagged(p)
		if r.err != nil {
			return true
		}
		if r.state != nil {
			r.clearInitial(p, at, text)
		}
		err = p.receiver(at).(json.Unmarshaler).UnmarshalJSON(text)
	case r.peek() == '"':
		if r.state != nil {
			r.clearInitial(p, at, nil)
		}
		r.unmarshalText(p, at, r.quoted())
	case r.state != nil || r.peek() == 'n':
		return false
	default:
		r.mismatch("a text")
	}
	if err != nil {
		r.fail("%v", err)
	}
	return true
}

func (r *reader) unmarshalText(p *plan, at unsafe.Pointer, text []byte) {
	if r.err == nil {
		if err := p.receiver(at).(encoding.TextUnmarshaler).UnmarshalText(text); err != nil {
			r.fail("%v", err)
		}
	}
}

// untagged returns the next value as plain JSON, for code that does not understand the SDK's tags.
func (r *reader) untagged(p *plan) []byte {
	text := r.skip()
	if !r.marked || !bytes.Contains(text, []byte(`"`+tagPrefix)) {
		return text
	}
	return compact(nil, text, func(name []byte) (string, bool) {
		if key := unescapedName(name); len(key) != len(name) {
			return string(key), true
		}
		if bytes.HasPrefix(name, []byte(tagPrefix)) {
			r.fail("has a value with the tag %.*q, which UnmarshalJSON of %v would not understand; "+
				"a method Migrate can take its place",
				maxShown, name, p.typ)
		}
		return "", false
	})
}

// unescapedName removes the escaping from a member name in a state that contains tags.
func unescapedName(name []byte) []byte {
	if bytes.HasPrefix(name, []byte(keyPrefix+`"`)) {
		return (&scanner{text: name[len(keyPrefix):]}).quoted()
	}
	return name
}

// clearInitial clears the initial values that the saved JSON replaces, because encoding/json would merge into them.
func (r *reader) clearInitial(p *plan, at unsafe.Pointer, saved []byte) {
	v := p.value(at)
	switch {
	case p.kind == kindMap && (!v.IsNil() || r.state.holds(at) && !bytes.Equal(saved, []byte("null"))):
		v.Set(reflect.MakeMap(p.typ))
	case p.isReference() || p.kind == kindInterface:
		v.SetZero()
	case p.kind == kindArray:
		for index := range p.length {
			r.clearInitial(p.elem, p.elem.item(at, index), nil)
		}
	case p.kind == kindStruct && (r.state.holds(at) || !v.IsZero()):
		members, isObject := membersOf(p, saved)
		for _, f := range p.fields {
			at := unsafe.Add(at, f.offset)
			if member, found := members[f]; f.role == public && (found || !isObject) {
				r.clearInitial(f.plan, at, member)
			} else {
				r.missing(f, at)
			}
		}
	}
}

// membersOf splits a JSON object into the text of each struct field. Unknown members have the key nil.
func membersOf(p *plan, text []byte) (members map[*field][]byte, isObject bool) {
	s := scanner{text: text, limit: maxStateDepth}
	members = map[*field][]byte{}
	s.enter('{')
	for n := 0; s.more('}', n); n++ {
		f := p.find(s.name(), public)
		members[f] = s.skip()
	}
	return members, s.err == nil
}
