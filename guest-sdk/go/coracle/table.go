package coracle

// The public API of tables.

import (
	"iter"
	"math"
	"reflect"
	"unsafe"
)

// A Table is a sorted map that the node keeps on disk. Make it a field of the struct that [Serve] is given:
//
//	Orders coracle.Table[int, Order] `json:"orders" index:"customer item,day" unique:"receipt" version:"2"`
//
// A key is a string, an integer, a bool, bytes, a time.Time, a date, a UUID, or a struct of these. An index names
// fields of the row as JSON does. Rows of an earlier version, which is 1 without the tag, go through their method
// Migrate during the upgrade; see [Old].
//
// Within a command, a key gives the same pointer until its row is replaced or deleted. Changes through that pointer are
// stored if the command succeeds. An invalid write, such as a duplicate in a unique index, refuses the command.
type Table[K, V any] struct{ id tableID }

// Get returns the row with this key, or nil. The pointer is valid until the command ends.
func (t *Table[K, V]) Get(key K) *V {
	rows := t.id.forReading()
	return (*V)(rows.fetch(rows.keys.encode(reflect.ValueOf(key))).at)
}

// Has reports whether a row with this key exists.
func (t *Table[K, V]) Has(key K) bool {
	rows := t.id.forReading()
	return rows.has(rows.keys.encode(reflect.ValueOf(key)))
}

// Set adds or replaces a row with a copy of the value, and returns the new row. As with a map, the result of an earlier
// Get keeps the old value. Assigning to that old value fails the command, because no row would change.
func (t *Table[K, V]) Set(key K, row V) *V {
	rows := t.id.forWriting()
	encoded := rows.keys.encode(reflect.ValueOf(key))
	rows.detach(encoded)
	at := (*V)(rows.insert(encoded).at)
	*at = row
	return at
}

// Put is like [Table.Set], but overwrites the value behind the pointer from an earlier Get, and logs a warning then.
//
// Deprecated: Use [Table.Set].
func (t *Table[K, V]) Put(key K, row V) *V {
	rows := t.id.forWriting()
	encoded := rows.keys.encode(reflect.ValueOf(key))
	if held := rows.heldValue(encoded); held != nil && !rows.haveSameMemory(held, unsafe.Pointer(&row)) {
		warnOnce("Put has overwritten a fetched row of the table `" + rows.name + "`, so earlier pointers to " +
			"the row show the new value; use Set, which leaves the old value intact")
	}
	at := (*V)(rows.insert(encoded).at)
	*at = row
	return at
}

// Delete removes a row, and reports whether it existed.
func (t *Table[K, V]) Delete(key K) bool {
	rows := t.id.forWriting()
	return rows.remove(rows.keys.encode(reflect.ValueOf(key)))
}

// Len returns the number of rows, in constant time.
func (t *Table[K, V]) Len() int { return t.id.forReading().count() }

// Clear removes all rows, in constant time.
func (t *Table[K, V]) Clear() { t.id.forWriting().clear() }

// All yields the keys and the rows, in the order of the keys.
func (t *Table[K, V]) All() iter.Seq2[K, *V] { return t.Scan().All() }

// Scan selects all rows in the order of their keys, or those with a prefix: the start of a string or bytes key, or the
// first whole fields of a struct key.
func (t *Table[K, V]) Scan(prefix ...any) Range[K, V] {
	return Range[K, V]{selection{id: t.id, prefix: prefix, limit: math.MaxInt}}
}

// By selects the rows whose leading index fields equal values. Rows are ordered by the index fields, and then by key.
func (t *Table[K, V]) By(index string, values ...any) Range[K, V] {
	return Range[K, V]{selection{id: t.id, index: t.id.forReading().indexNamed(index), prefix: values,
		limit: math.MaxInt}}
}

func (t *Table[K, V]) attach(s *service, f *field) error {
	clone := func(from unsafe.Pointer) unsafe.Pointer {
		row := *(*V)(from)
		return unsafe.Pointer(&row)
	}
	return databaseOf(s).declare(s, f, &t.id, reflect.TypeFor[K](), newRowCodec(planFor[V](), clone))
}

// A Range is a selection of rows from a [Table], fetched lazily. Its bounds apply to the fields that follow the values
// passed to Scan or By: first the remaining index fields, and then the key. With Scan, a bound may also be a whole key.
type Range[K, V any] struct{ selected selection }

// From sets the inclusive lower bound.
func (r Range[K, V]) From(bound ...any) Range[K, V] {
	r.selected.from = bound
	return r
}

// Below sets the exclusive upper bound.
func (r Range[K, V]) Below(bound ...any) Range[K, V] {
	r.selected.below = bound
	return r
}

// After resumes after the last row of the previous page, in either direction.
func (r Range[K, V]) After(last ...any) Range[K, V] {
	r.selected.after = last
	return r
}

// Reverse selects descending order.
func (r Range[K, V]) Reverse() Range[K, V] {
	r.selected.reverse = true
	return r
}

// Limit sets the maximum number of rows. A limit of 0 or less selects no rows.
func (r Range[K, V]) Limit(maximum int) Range[K, V] {
	r.selected.limit = maximum
	return r
}

// All yields the keys and rows. The loop may modify the table. As with a map, rows that the loop adds or moves may or
// may not be yielded, deleted rows are not yielded, and no row is yielded twice.
func (r Range[K, V]) All() iter.Seq2[K, *V] {
	return func(yield func(K, *V) bool) {
		t := r.selected.id.forReading()
		r.selected.each(t, func(row *heldRow) bool {
			var key K
			t.db.must(t.readKey(t.keys, row.key, reflect.ValueOf(&key).Elem()))
			return yield(key, (*V)(row.at))
		})
	}
}

// Rows returns copies of the rows, for example to return them from a query.
func (r Range[K, V]) Rows() (rows []V) {
	if t := r.selected.id.forReading(); t.db.access == readAccess && len(t.held) == 0 {
		r.selected.copyRows(t, func(count int) unsafe.Pointer {
			rows = append(rows, make([]V, count)...)
			return unsafe.Pointer(unsafe.SliceData(rows[len(rows)-count:]))
		})
		return rows
	}
	for _, row := range r.All() {
		rows = append(rows, *row)
	}
	return rows
}

// First returns the first key and its row, which is nil if there is none.
func (r Range[K, V]) First() (key K, row *V) {
	for key, row := range r.Limit(min(r.selected.limit, 1)).All() {
		return key, row
	}
	return key, nil
}

// DropTable declares that an upgrade deletes the rows of a table that the machine no longer has.
func DropTable(name string) Declaration { return droppedTable(name) }

type droppedTable string

func (name droppedTable) addTo(s *service) error {
	db := databaseOf(s)
	db.dropped = append(db.dropped, string(name))
	return nil
}
