package coracletest

// Rolls a state back in place, preserving its addresses. A node does the same with the plugin's whole memory.

import (
	"bytes"
	"reflect"
	"time"
	"unsafe"
)

// A place is a variable, a map, or the elements of a slice.
type place struct {
	at     unsafe.Pointer
	typ    reflect.Type
	length int
}

type recorder struct {
	seen map[place]bool
	// todo contains the values still to be recorded. Recursion would overflow the stack on a long chain.
	todo  []reflect.Value
	undos []func()
}

// checkpoint records everything reachable from a pointer, and returns a function that restores it.
func checkpoint(state any) func() {
	r := recorder{seen: map[place]bool{}, todo: []reflect.Value{reflect.ValueOf(state)}}
	for len(r.todo) > 0 {
		value := r.todo[len(r.todo)-1]
		r.todo = r.todo[:len(r.todo)-1]
		r.note(value)
	}
	return func() {
		for _, undo := range r.undos {
			undo()
		}
	}
}

func (r *recorder) note(value reflect.Value) {
	switch value.Kind() {
	case reflect.Pointer:
		// Skip time zones, which are shared by the whole program and initialised lazily.
		if value.Type() != reflect.TypeFor[*time.Location]() && r.isNew(value, 0) {
			r.recordElements(reflect.SliceAt(value.Type().Elem(), value.UnsafePointer(), 1))
		}
	case reflect.Slice:
		if r.isNew(value, value.Len()) {
			r.recordElements(value)
		}
	case reflect.Map:
		if r.isNew(value, 0) {
			r.recordEntries(value)
		}
	case reflect.Interface:
		r.reach(value.Elem())
	case reflect.Array:
		for at := range value.Len() {
			r.reach(value.Index(at))
		}
	case reflect.Struct:
		if !value.CanAddr() {
			copied := reflect.New(value.Type()).Elem()
			copied.Set(value)
			value = copied
		}
		// Access fields by address, which makes unexported fields settable.
		for at := range value.NumField() {
			field := value.Field(at)
			r.reach(reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem())
		}
	}
}

func (r *recorder) reach(value reflect.Value) {
	if kind := value.Kind(); kind >= reflect.Array && kind != reflect.String {
		r.todo = append(r.todo, value)
	}
}

func (r *recorder) isNew(value reflect.Value, length int) bool {
	found := place{value.UnsafePointer(), value.Type(), length}
	isNew := found.at != nil && !r.seen[found]
	r.seen[found] = true
	return isNew
}

func (r *recorder) recordElements(elements reflect.Value) {
	saved := reflect.MakeSlice(elements.Type(), elements.Len(), elements.Len())
	reflect.Copy(saved, elements)
	r.undos = append(r.undos, func() {
		// Write back only the values that changed, because the others may be in read-only memory.
		if !bytes.Equal(memoryOf(saved), memoryOf(elements)) {
			reflect.Copy(elements, saved)
		}
	})
	for at := range saved.Len() {
		r.reach(saved.Index(at))
	}
}

func memoryOf(slice reflect.Value) []byte {
	return unsafe.Slice((*byte)(slice.UnsafePointer()), slice.Len()*int(slice.Type().Elem().Size()))
}

func (r *recorder) recordEntries(table reflect.Value) {
	var entries [][2]reflect.Value
	for key, value := range table.Seq2() {
		entries = append(entries, [2]reflect.Value{key, value})
		r.reach(key)
		r.reach(value)
	}
	r.undos = append(r.undos, func() {
		table.Clear()
		for _, entry := range entries {
			table.SetMapIndex(entry[0], entry[1])
		}
	})
}
