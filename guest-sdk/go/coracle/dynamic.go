package coracle

// Encodes and decodes values in interfaces, whose concrete types are known only at run time.

import (
	"bytes"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unsafe"
)

// Tagged represents, in an `any`, a value that another language saved and that has no Go type, such as a set or a
// decimal. The value is saved again unchanged. Tag is the name of its tag in the snapshot, and Value is the content.
type Tagged struct {
	Tag   string
	Value any
}

// keptTags lists the valid values of Tagged.Tag.
var keptTags = []string{"decimal", "time", "date", "duration", "uuid", "set", "tuple", "map", "some"}

func (w *writer) dynamic(iface reflect.Value) {
	if iface.IsNil() {
		w.add("null")
		return
	}
	if iface.Type().NumMethod() == 0 && w.untyped(iface.Interface()) {
		return
	}
	v := iface.Elem()
	p := planOf(v.Type())
	at := p.allocate()
	p.value(at).Set(v)
	if w.pass == plainPass || isLoose(v) && !w.isPart(p, at) {
		w.value(p, at)
		return
	}
	name := p.name
	if named[name] != p.typ && typeNamed(name) != p.typ {
		w.fail("two types have the name %s; rename one", name)
	}
	write := func() { w.value(p, at) }
	switch {
	case isClass(p.typ):
		w.tagNamed("class", name, write)
	case p.leadsToObject() && isClass(p.elem.typ) && !v.IsNil() && w.isAlone(p, at):
		w.tagNamed("as", name, func() { w.tagNamed("class", name[1:], write) })
	default:
		w.tagNamed("as", name, write)
	}
}

// isLoose reports whether v is a non-nil []any or map[string]any, the default types for JSON arrays and objects.
func isLoose(v reflect.Value) bool {
	return (v.Type() == reflect.TypeFor[[]any]() || v.Type() == reflect.TypeFor[map[string]any]()) && !v.IsNil()
}

// isClass reports whether a plugin must declare the type in order to restore its values from an interface.
func isClass(t reflect.Type) bool { return t.PkgPath() != "" && !standard[t] }

// isAlone reports whether the target of a reference is unshared, and is therefore written inline.
func (w *writer) isAlone(p *plan, at unsafe.Pointer) bool {
	return w.pass == treePass || w.pass == graphPass && w.places[referenceAt(p, at).region()] == nil
}

func (w *writer) isPart(p *plan, at unsafe.Pointer) bool {
	found := w.places[referenceAt(p, at).region()]
	return found != nil && found.container != nil
}

// untyped writes a value that needs no type name. For any other value it writes nothing and returns false.
func (w *writer) untyped(value any) bool {
	switch value := value.(type) {
	case bool:
		w.out = strconv.AppendBool(w.out, value)
	case string:
		w.text(value)
	case int:
		w.out, w.nonstandard = strconv.AppendInt(w.out, int64(value), 10), true
	case float64:
		begin := len(w.out)
		if w.float(value, 8); w.pass != plainPass && isWhole(w.out[begin:]) {
			w.add(".0")
		}
	case time.Time:
		w.time(value, true)
	case time.Duration:
		if w.pass == plainPass {
			return false
		}
		w.tagText("duration", formatSeconds(value))
	case []byte:
		p, at := planFor[[]byte](), unsafe.Pointer(&value)
		if value == nil || !w.isAlone(p, at) {
			return false
		}
		w.tag("bytes", func() { w.value(p, at) })
	case *big.Int:
		p, at := planFor[*big.Int](), unsafe.Pointer(&value)
		if value == nil || !w.isAlone(p, at) {
			return false
		}
		if w.nonstandard = true; !value.IsInt64() {
			w.value(p, at)
		} else if w.writesInline(referenceAt(p, at)) {
			w.tagText("int", value.String())
		}
	case Tagged:
		if !slices.Contains(keptTags, value.Tag) {
			return false
		}
		w.tag(value.Tag, func() { w.dynamic(reflect.ValueOf(&value.Value).Elem()) })
	default:
		return false
	}
	return true
}

func (r *reader) dynamic(p *plan, at unsafe.Pointer) {
	if p.typ.NumMethod() == 0 {
		*(*any)(at) = r.untyped()
		return
	}
	v := reflect.ValueOf(r.untyped())
	switch {
	case !v.IsValid():
		p.value(at).SetZero()
	case v.Type().Implements(p.typ):
		p.value(at).Set(v)
	case reflect.PointerTo(v.Type()).Implements(p.typ):
		pointer := reflect.New(v.Type())
		pointer.Elem().Set(v)
		p.value(at).Set(pointer)
	default:
		r.fail("a %v is no %v", v.Type(), p.typ)
	}
}

// untyped decodes a value as encoding/json does for an `any`. In a state, it also decodes tags, and returns whole
// numbers as int.
func (r *reader) untyped() any {
	switch c := r.peek(); {
	case c == '"':
		return string(r.quoted())
	case c == '[':
		list := []any{}
		r.enter('[')
		for n := 0; r.more(']', n); n++ {
			if list = append(list, r.untyped()); r.err != nil {
				r.err.inItem(n)
			}
		}
		return list
	case c == '{' && r.nextTag() != "":
		var value any
		word := r.nextTag()
		r.inTag(word, func() { value = r.untypedTag(word) })
		return value
	case c == '{':
		return r.typed(reflect.TypeFor[map[string]any]())
	case r.word("null"):
		return nil
	case r.word("true"):
		return true
	case r.word("false"):
		return false
	}
	text := r.number()
	if r.state != nil && isWhole(text) && string(text) != "-0" {
		if number, err := strconv.Atoi(view(text)); err == nil {
			return number
		}
		number, _ := new(big.Int).SetString(view(text), 10)
		return number
	}
	number, fits := r.parseFloat(text, 8)
	if !fits {
		r.fail("%.*s does not fit in float64, which an `any` has for numbers", maxShown, text)
	}
	return number
}

func (r *reader) typed(t reflect.Type) any {
	if t == nil {
		return nil
	}
	made := reflect.New(t)
	r.value(planOf(t), made.UnsafePointer())
	return made.Elem().Interface()
}

// declared looks up a type by name. If the type is unknown, it records an error and returns nil.
func (r *reader) declared(name string) reflect.Type {
	t := typeNamed(name)
	if t == nil {
		r.fail("has a %.*s, and this build does not declare that type; call coracle.Register[TYPE]() before Run",
			maxShown, name)
	}
	return t
}

// untypedTag decodes the content of a tag into an `any`.
func (r *reader) untypedTag(word string) (value any) {
	switch word {
	case "float":
		return r.typed(reflect.TypeFor[float64]())
	case "int":
		return r.typed(reflect.TypeFor[*big.Int]())
	case "bytes":
		return r.bytes()
	case "text":
		return string(r.bytes())
	case "undefined":
		return r.untyped()
	case "class":
		r.namedValue(func(name string) { value = r.typed(r.declared(name)) })
		return value
	case "as":
		r.namedValue(func(name string) {
			if t := typeNamed(name); t != nil || looksLikeGo(name) {
				value = r.typed(r.declared(name))
			} else {
				r.note = name
				value, r.note = r.untyped(), ""
			}
		})
		return value
	case "ref":
		return r.untypedRef()
	}
	if !slices.Contains(keptTags, word) {
		r.fail("the tag %s%s is not known", tagPrefix, word)
	}
	r.within = ""
	value = r.untyped()
	if text, isText := value.(string); isText && word == "time" {
		if t, err := r.parseTime(text); err == nil {
			return t
		}
	} else if isText && word == "duration" {
		if length, ok := parseDuration(text); ok {
			return length
		}
	}
	return Tagged{word, value}
}

// looksLikeGo reports whether the name in a `~#as` tag is a Go type. Ignoring such a name would change the value's
// type.
func looksLikeGo(name string) bool {
	return !strings.HasPrefix(name, zoneNote) && strings.ContainsAny(name, "*[{")
}

// untypedRef decodes the content of a `~#ref` tag into an `any`.
func (r *reader) untypedRef() any {
	begin := r.pos
	object := r.sharedObject()
	if object == nil {
		return nil
	}
	var t reflect.Type
	ahead := reader{scanner: scanner{text: object.text}, marked: true}
	switch word := ahead.nextTag(); {
	case object.plan != nil:
		t = object.plan.typ
		for _, loose := range []reflect.Type{reflect.TypeFor[[]any](), reflect.TypeFor[map[string]any]()} {
			if t.Kind() == loose.Kind() && t.ConvertibleTo(loose) {
				t = loose
			}
		}
	case word == "class":
		_, name, _ := bytes.Cut(object.text, []byte("["))
		if t = r.declared(string((&scanner{text: name}).quoted())); t == nil {
			return nil
		}
		t = reflect.PointerTo(t)
	case word == "" && ahead.peek() == '[':
		t = reflect.TypeFor[[]any]()
	case word == "" && ahead.peek() == '{':
		t = reflect.TypeFor[map[string]any]()
	default:
		r.fail("is shared, and Go can share only a list, an object or a class where no type is declared")
		return nil
	}
	made := reflect.New(t)
	r.pos, r.within = begin, ""
	r.ref(planOf(t), made.UnsafePointer())
	return made.Elem().Interface()
}
