package coracle

// Keeps the order of maps while a row is converted. Go's maps have none, but those of Python and JavaScript do.

import (
	"cmp"
	"reflect"
	"slices"
	"unsafe"
)

// mapOrders has the stored position of each key, for each map that was read.
type mapOrders map[unsafe.Pointer]map[any]int

func (orders mapOrders) record(m, key reflect.Value, position int) {
	if position == 0 {
		orders[m.UnsafePointer()] = map[any]int{}
	}
	orders[m.UnsafePointer()][key.Interface()] = position
}

// restoreOrder moves sorted entries to their stored positions. Keys that a migration has added come last.
func (w *writer) restoreOrder(m, keys reflect.Value, entries []entry) {
	// Text with private fields is only compared with that of a copy, which has no recorded order.
	if w.state == nil || w.state.orders == nil || w.maxRole == private {
		return
	}
	positions := w.state.orders[m.UnsafePointer()]
	position := func(e entry) int {
		if stored, found := positions[keys.Index(e.index).Interface()]; found {
			return stored
		}
		return len(positions)
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(position(a), position(b)) })
}
