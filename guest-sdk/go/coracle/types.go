package coracle

import (
	"encoding/json"
	"maps"
	"math/big"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unsafe"
)

// Register declares a type that the state stores in an interface such as any, by value or by pointer. Call it before
// Serve or Run. Types that appear in the fields of the state or of a command are registered automatically.
//
// Snapshots contain the type's name. After renaming the type, pass its previous names as formerNames.
func Register[T any](formerNames ...string) {
	t := pointee(reflect.TypeFor[T]())
	registered = append(registered, t)
	for _, name := range formerNames {
		named[name] = t
	}
}

// Hook defines how a third-party type T is encoded in states, commands and results, by converting it to and from the
// type Saved. load receives a zero T to fill. Call Hook before Serve or Run.
func Hook[T, Saved any](save func(*T) Saved, load func(*T, Saved) error) {
	hooks[reflect.TypeFor[T]()] = &hook{
		saved: reflect.TypeFor[Saved](),
		save: func(at unsafe.Pointer) unsafe.Pointer {
			saved := save((*T)(at))
			return unsafe.Pointer(&saved)
		},
		load: func(at, saved unsafe.Pointer) error {
			var zero T
			*(*T)(at) = zero
			return load((*T)(at), *(*Saved)(saved))
		},
	}
	Register[T]()
}

type hook struct {
	saved reflect.Type
	save  func(at unsafe.Pointer) unsafe.Pointer
	load  func(at, saved unsafe.Pointer) error
}

var (
	hooks      = map[reflect.Type]*hook{}
	registered []reflect.Type
	// commandTypes lists the argument types of commands and queries, which a state may store in an interface.
	commandTypes []reflect.Type
	// named maps the type names that may appear in a snapshot to their types.
	named = map[string]reflect.Type{}
	// standard is the set of types that every build registers.
	standard = map[reflect.Type]bool{}
	// fixedNames defines the names that would otherwise depend on the Go version.
	fixedNames = map[string]reflect.Type{
		"any":             reflect.TypeFor[any](),
		"json.Number":     reflect.TypeFor[json.Number](),
		"json.RawMessage": reflect.TypeFor[json.RawMessage](),
	}
)

func init() {
	for _, value := range []any{
		false, "", 0, int8(0), int16(0), int32(0), int64(0),
		uint(0), uint8(0), uint16(0), uint32(0), uint64(0), uintptr(0),
		float32(0), 0.0, complex64(0), 0i, struct{}{}, time.Time{}, time.Duration(0), time.January, time.Sunday,
		big.Int{}, big.Rat{}, big.Float{}, Tagged{},
	} {
		declare(reflect.TypeOf(value))
	}
	maps.Copy(named, fixedNames)
	for _, t := range named {
		standard[t] = true
	}
}

func declare(t reflect.Type) {
	if name := nameOf(t); !isComposed(t) && named[name] == nil {
		named[name] = t
	}
}

func isComposed(t reflect.Type) bool {
	kind := t.Kind()
	return t.Name() == "" && (kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Array ||
		kind == reflect.Map)
}

// nameOf returns a type's name as it would be written in package main.
func nameOf(t reflect.Type) string {
	if !isComposed(t) {
		for name, fixed := range fixedNames {
			if t == fixed {
				return name
			}
		}
		return strings.TrimPrefix(t.String(), "main.")
	}
	switch t.Kind() {
	case reflect.Pointer:
		return "*" + nameOf(t.Elem())
	case reflect.Slice:
		return "[]" + nameOf(t.Elem())
	case reflect.Array:
		return "[" + strconv.Itoa(t.Len()) + "]" + nameOf(t.Elem())
	}
	return "map[" + nameOf(t.Key()) + "]" + nameOf(t.Elem())
}

// maxNamedBytes is the maximum size of an array type that a snapshot may specify by name.
const maxNamedBytes = 1 << 30

// typeNamed is the reverse of nameOf. It returns nil for a type that this build does not declare.
func typeNamed(name string) reflect.Type {
	if t := named[name]; t != nil {
		return t
	}
	if rest, found := strings.CutPrefix(name, "*"); found {
		if elem := typeNamed(rest); elem != nil {
			return reflect.PointerTo(elem)
		}
		return nil
	}
	before, within, after := splitBrackets(name)
	if after == "" {
		return nil
	}
	elem := typeNamed(after)
	length, err := strconv.ParseUint(within, 10, 30)
	switch {
	case elem == nil:
	case before == "map":
		if key := typeNamed(within); key != nil && key.Comparable() {
			return reflect.MapOf(key, elem)
		}
	case before == "" && within == "":
		return reflect.SliceOf(elem)
	case before == "" && err == nil && length*uint64(elem.Size()) <= maxNamedBytes:
		return reflect.ArrayOf(int(length), elem)
	}
	return nil
}

// splitBrackets cuts a name at its first pair of brackets.
func splitBrackets(name string) (before, within, after string) {
	before, rest, _ := strings.Cut(name, "[")
	open := 1
	for at, letter := range rest {
		if letter == '[' {
			open++
		} else if letter == ']' {
			if open--; open == 0 {
				return before, rest[:at], rest[at+1:]
			}
		}
	}
	return name, "", ""
}
