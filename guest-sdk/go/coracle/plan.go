package coracle

import (
	"encoding"
	"encoding/json"
	"math/big"
	"reflect"
	"runtime"
	"time"
	"unsafe"
)

// A kind selects how the values of a type are encoded and decoded.
type kind uint8

const (
	kindNone kind = iota // functions, channels and unsafe pointers
	kindBool
	kindInt
	kindUint
	kindFloat
	kindString
	kindNumber // json.Number
	kindRaw    // json.RawMessage
	kindTime
	kindBigInt
	kindBigFloat
	kindPointer
	kindSlice
	kindArray
	kindMap
	kindStruct
	kindInterface
	kindHook
	kindTable
)

// A plan contains everything needed to encode and decode one type. Plans are cached.
type plan struct {
	typ  reflect.Type
	name string
	kind kind
	size uintptr
	// elem is the element type of a pointer, slice, array or map, or the type to which a hook converts.
	elem, key *plan
	// length is the number of elements in an array.
	length int
	// isBytes is true for a slice that is written as base64.
	isBytes bool
	methods
	layout
	hook *hook
	enum *enum
}

// methods records which marshalling methods a type declares. Methods promoted from an embedded field do not count,
// because they would ignore the other fields.
type methods struct {
	writesJSON, writesText, readsJSON, readsText bool
	// paired is true if the type has both a marshal and an unmarshal method. Snapshots then use these methods.
	paired bool
	// readsOnly is true if the type has only an unmarshal method, which then receives the SDK's encoding.
	readsOnly bool
	// promoted is true if encoding/json would use an embedded field's method for the whole value.
	promoted bool
}

var plans = map[reflect.Type]*plan{}

func planFor[T any]() *plan { return planOf(reflect.TypeFor[T]()) }

func planOf(t reflect.Type) *plan {
	if p := plans[t]; p != nil {
		return p
	}
	p := &plan{typ: t, name: nameOf(t), size: t.Size(), hook: hooks[t], enum: enums[t]}
	plans[t] = p
	declare(t)
	if p.hook != nil {
		p.kind, p.elem = kindHook, planOf(p.hook.saved)
		return p
	}
	if p.kind = builtIn(t); p.kind != kindNone {
		return p
	}
	p.methods = methodsOf(t)
	switch t.Kind() {
	case reflect.Bool:
		p.kind = kindBool
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		p.kind = kindInt
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uintptr:
		p.kind = kindUint
	case reflect.Float32, reflect.Float64:
		p.kind = kindFloat
	case reflect.Complex64:
		p.kind, p.elem, p.length = kindArray, planFor[float32](), 2
	case reflect.Complex128:
		p.kind, p.elem, p.length = kindArray, planFor[float64](), 2
	case reflect.String:
		p.kind = kindString
	case reflect.Interface:
		p.kind = kindInterface
	case reflect.Pointer:
		p.kind = kindPointer
		p.elem = planOf(t.Elem())
	case reflect.Array:
		p.kind, p.length = kindArray, t.Len()
		p.elem = planOf(t.Elem())
	case reflect.Slice:
		p.kind = kindSlice
		p.elem = planOf(t.Elem())
		p.isBytes = p.elem.kind == kindUint && p.elem.size == 1 && !p.elem.writesJSON && !p.elem.writesText
	case reflect.Map:
		p.kind = kindMap
		p.key, p.elem = planOf(t.Key()), planOf(t.Elem())
	case reflect.Struct:
		// A type such as `type Day time.Time` has the fields of time.Time, but none of its methods.
		if p.kind = underlyingKind(t); p.kind == kindNone {
			p.kind = kindStruct
			p.layOut()
		}
	}
	return p
}

func builtIn(t reflect.Type) kind {
	if isTable(t) {
		return kindTable
	}
	switch t {
	case reflect.TypeFor[json.Number]():
		return kindNumber
	case reflect.TypeFor[json.RawMessage]():
		return kindRaw
	case reflect.TypeFor[time.Time](), reflect.TypeFor[big.Int](), reflect.TypeFor[big.Float]():
		return underlyingKind(t)
	}
	return kindNone
}

func underlyingKind(t reflect.Type) kind {
	switch {
	case t.ConvertibleTo(reflect.TypeFor[time.Time]()):
		return kindTime
	case t.ConvertibleTo(reflect.TypeFor[big.Int]()):
		return kindBigInt
	case t.ConvertibleTo(reflect.TypeFor[big.Float]()):
		return kindBigFloat
	}
	return kindNone
}

func methodsOf(t reflect.Type) (m methods) {
	if t.Kind() == reflect.Pointer || t.Kind() == reflect.Interface {
		return m
	}
	// The names are constants in each call, or the linker would keep every method of the program.
	declares := func(iface reflect.Type, find func(reflect.Type) (reflect.Method, bool)) bool {
		if !reflect.PointerTo(t).Implements(iface) {
			return false
		}
		promoted := isPromoted(t, iface, find)
		m.promoted = m.promoted || promoted
		return !promoted
	}
	m.writesJSON = declares(reflect.TypeFor[json.Marshaler](),
		func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("MarshalJSON") })
	m.writesText = declares(reflect.TypeFor[encoding.TextMarshaler](),
		func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("MarshalText") })
	m.readsJSON = declares(reflect.TypeFor[json.Unmarshaler](),
		func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("UnmarshalJSON") })
	m.readsText = declares(reflect.TypeFor[encoding.TextUnmarshaler](),
		func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("UnmarshalText") })
	m.paired = (m.writesJSON || m.writesText) && (m.readsJSON || m.readsText)
	mayBeText := t.Kind() == reflect.String || t.Kind() == reflect.Slice
	m.readsOnly = !m.paired && (m.readsJSON || m.readsText && mayBeText)
	return m
}

// isPromoted reports whether a method is promoted from an embedded field. Reflection does not expose this, but a
// promoted method is a wrapper that the compiler generated.
func isPromoted(t, iface reflect.Type, find func(reflect.Type) (reflect.Method, bool)) bool {
	if t.Kind() != reflect.Struct {
		return false
	}
	for i := range t.NumField() {
		if f := t.Field(i); f.Anonymous && (f.Type.Implements(iface) || reflect.PointerTo(f.Type).Implements(iface)) {
			method, found := find(t)
			if !found {
				method, _ = find(reflect.PointerTo(t))
			}
			code := runtime.FuncForPC(method.Func.Pointer())
			file, _ := code.FileLine(code.Entry())
			return file == "<autogenerated>"
		}
	}
	return false
}

// value returns the variable at an address. The result is settable even for an unexported field.
func (p *plan) value(at unsafe.Pointer) reflect.Value { return reflect.NewAt(p.typ, at).Elem() }

// receiver returns a typed pointer to the variable at an address, for calling its methods.
func (p *plan) receiver(at unsafe.Pointer) any { return reflect.NewAt(p.typ, at).Interface() }

// allocate returns a pointer to a new zero value of this type.
func (p *plan) allocate() unsafe.Pointer { return reflect.New(p.typ).UnsafePointer() }

// clone allocates a shallow copy of the value at an address, or a zero value if the address is nil.
func (p *plan) clone(at unsafe.Pointer) unsafe.Pointer {
	made := reflect.New(p.typ)
	if at != nil {
		made.Elem().Set(p.value(at))
	}
	return made.UnsafePointer()
}

// item returns the address of an element in an array of this type.
func (p *plan) item(first unsafe.Pointer, index int) unsafe.Pointer {
	return unsafe.Add(first, uintptr(index)*p.size)
}

func (p *plan) isReference() bool {
	return p.kind == kindPointer || p.kind == kindSlice || p.kind == kindMap
}

// sliceHeader is the memory layout of a slice.
type sliceHeader struct {
	first            unsafe.Pointer
	length, capacity int
}

// target returns the memory to which the pointer, map or slice at an address refers.
func target(at unsafe.Pointer) unsafe.Pointer { return *(*unsafe.Pointer)(at) }
