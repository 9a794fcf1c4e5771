package coracle

// Decodes references to shared objects, and references into their interior.

import (
	"reflect"
	"strconv"
	"unsafe"
)

// A sharedObject is an element of a snapshot's `shared` list. It is decoded at its first reference, which determines
// its type.
type sharedObject struct {
	text []byte
	// plan is the type of the pointer, map or slice that is stored at holder.
	plan   *plan
	holder unsafe.Pointer
	// isCopied is true if the object was decoded into a plain value, which cannot be shared.
	isCopied bool
}

// readDepth is the depth at which reading a shared object is deferred, so that long chains do not grow the stack.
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

// load decodes a shared object as type p, unless it is already loaded. first is the reference's initial value, or nil.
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
		r.readOrDefer(func() { r.value(p.elem, made) })
	})
}

// readOrDefer reads the next value into a new shared object. From readDepth on, it defers the read.
func (r *reader) readOrDefer(read func()) {
	if r.depth < readDepth {
		r.depth++
		read()
		r.depth--
		return
	}
	text, within := r.skip(), r.within
	r.deferred = append(r.deferred, func() {
		r.within = within
		r.readFrom(text, read)
	})
}

// whole runs read and then the reads that it deferred, so that the machine's code sees a complete value.
func (r *reader) whole(read func()) {
	if r.loader == nil {
		read()
		return
	}
	before := len(r.deferred)
	read()
	r.readDeferred(before)
}

// readDeferred runs deferred reads until only the oldest `before` remain.
func (r *reader) readDeferred(before int) {
	r.depth++
	for len(r.deferred) > before && r.err == nil {
		next := r.deferred[len(r.deferred)-1]
		r.deferred = r.deferred[:len(r.deferred)-1]
		next()
	}
	r.depth--
}

// ref reads the content of a `~#ref` tag.
func (r *reader) ref(p *plan, at unsafe.Pointer) {
	object := r.sharedObject()
	switch {
	case object == nil:
	case object.isCopied || !p.isReference() && object.plan != nil:
		r.fail("is shared with another place, and a value cannot be; let both be pointers")
	case !p.isReference():
		object.isCopied, r.loaded = true, append(r.loaded, object)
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

// part reads the content of a `~#part` tag.
func (r *reader) part(p *plan, at unsafe.Pointer) {
	r.enter('[')
	object := r.sharedObject()
	r.expect(',')
	name := string(r.quoted())
	if r.err == nil && object.plan == nil && !object.isCopied {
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

// step reads a path segment, and returns that field, element or subslice of v, or the zero Value if it is missing.
func (r *reader) step(v reflect.Value) reflect.Value {
	length := -1
	if v.Kind() == reflect.Array || v.Kind() == reflect.Slice {
		length = v.Len()
	}
	switch r.peek() {
	case '"':
		if name := string(r.quoted()); v.Kind() == reflect.Struct {
			if f, found := findField(v.Type(),
				func(f reflect.StructField) bool { return stepName(v.Type(), f) == name }); found {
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
