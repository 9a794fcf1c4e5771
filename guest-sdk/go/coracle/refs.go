package coracle

// How shared objects, and parts of them, are read.

import (
	"reflect"
	"strconv"
	"unsafe"
)

// A sharedObject is an item of the list `shared`. It is read when it is first referred to, for that tells its type.
type sharedObject struct {
	text []byte
	// plan is that of the pointer, the map or the slice at holder.
	plan   *plan
	holder unsafe.Pointer
	// spent: it was read as a value, which cannot be shared.
	spent bool
}

// readDepth is where the reading of a shared object is put off, so that a long chain of them needs no long stack.
const readDepth = 200

func (r *reader) sharedObject() *sharedObject {
	if r.word(`"root"`) {
		return &r.root
	}
	number, err := strconv.Atoi(string(r.number()))
	if err != nil || number < 0 || number >= len(r.shared) {
		r.fail("refers to a shared object that is not there")
		return nil
	}
	return &r.shared[number]
}

// load reads a shared object as the type of a reference, unless that was done. first is the first value of the reference, or nil.
func (r *reader) load(object *sharedObject, p *plan, first unsafe.Pointer) {
	if object.plan != nil {
		return
	}
	object.plan, object.holder = p, p.clone(first)
	r.loaded = append(r.loaded, object)
	r.readFrom(object.text, func() {
		if p.kind != kindPointer {
			r.filling = object.holder
			r.value(p, object.holder)
			return
		}
		made := p.elem.clone(target(object.holder))
		*(*unsafe.Pointer)(object.holder) = made
		r.soon(func() { r.value(p.elem, made) })
	})
}

// soon reads the next value into a shared object that was just made: now, or after the rest of the state.
func (r *reader) soon(read func()) {
	if r.depth < readDepth {
		r.depth++
		read()
		r.depth--
		return
	}
	text, within := r.skip(), r.within
	r.later = append(r.later, func() {
		r.within = within
		r.readFrom(text, read)
	})
}

// whole reads something for the author's code, which would not wait for the parts that were put off.
func (r *reader) whole(read func()) {
	if r.loader == nil {
		read()
		return
	}
	before := len(r.later)
	read()
	r.catchUp(before)
}

// catchUp reads what was put off, but for so many that were so before.
func (r *reader) catchUp(before int) {
	r.depth++
	for len(r.later) > before && r.err == nil {
		next := r.later[len(r.later)-1]
		r.later = r.later[:len(r.later)-1]
		next()
	}
	r.depth--
}

// ref reads the bare form of a `~#ref`.
func (r *reader) ref(p *plan, at unsafe.Pointer) {
	object := r.sharedObject()
	switch {
	case object == nil:
	case object.spent || !p.isReference() && object.plan != nil:
		r.fail("is shared with another place, and a value cannot be; let both be pointers")
	case !p.isReference():
		object.spent, r.loaded = true, append(r.loaded, object)
		r.depth++
		r.readFrom(object.text, func() { r.value(p, at) })
		r.depth--
	default:
		r.load(object, p, at)
		if other := object.plan; other.kind == p.kind && other.elem == p.elem && other.key == p.key {
			p.value(at).Set(p.value(object.holder))
		} else {
			r.fail("is shared with a %v, and a %v cannot be", other.typ, p.typ)
		}
	}
}

// part reads the bare form of a `~#part`.
func (r *reader) part(p *plan, at unsafe.Pointer) {
	r.enter('[')
	object := r.sharedObject()
	r.expect(',')
	name := string(r.quoted())
	if r.err == nil && object.plan == nil && !object.spent {
		if t := r.declared(name); t != nil && planOf(t).isReference() {
			r.load(object, planOf(t), nil)
		}
	}
	if r.err != nil || object.plan == nil {
		r.fail("is a part of a %.*s, which is no longer a pointer or a slice", maxShown, name)
		return
	}
	v, isSlice := reflect.Indirect(object.plan.value(object.holder)), false
	for v.IsValid() && !isSlice && r.more(']', 1) {
		isSlice = r.peek() == '['
		v = r.step(v)
	}
	switch {
	case isSlice && v.IsValid() && p.kind == kindSlice && v.Type().Elem() == p.elem.typ:
		*(*sliceHeader)(at) = sliceHeader{v.UnsafePointer(), v.Len(), v.Len()}
		r.leave(']')
	case !isSlice && v.IsValid() && p.kind == kindPointer && v.Type() == p.elem.typ:
		*(*unsafe.Pointer)(at) = v.Addr().UnsafePointer()
	default:
		r.fail("is a part of a %.*s, which has no such part of the type %v", maxShown, name, p.typ)
	}
}

// step goes to a field, an item or a range of items. It returns the zero Value if there is none.
func (r *reader) step(v reflect.Value) reflect.Value {
	length := -1
	if v.Kind() == reflect.Array || v.Kind() == reflect.Slice {
		length = v.Len()
	}
	switch r.peek() {
	case '"':
		if name := string(r.quoted()); v.Kind() == reflect.Struct {
			if f, found := findField(v.Type(), func(f reflect.StructField) bool { return stepName(v.Type(), f) == name }); found {
				return v.Field(f.Index[0])
			}
		}
	case '[':
		var span [2]int
		if r.value(planFor[[2]int](), unsafe.Pointer(&span)); 0 <= span[0] && span[0] <= span[1] && span[1] <= length {
			return v.Slice(span[0], span[1])
		}
	default:
		if index, err := strconv.Atoi(string(r.number())); err == nil && 0 <= index && index < length {
			return v.Index(index)
		}
	}
	return reflect.Value{}
}
