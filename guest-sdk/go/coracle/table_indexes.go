package coracle

// Keeps indexes consistent with their rows.

import (
	"fmt"
	"reflect"
	"slices"
	"unsafe"
)

type tableIndex struct {
	// table is the name of the host table that stores the index entries.
	name, table string
	unique      bool
	// position is the index's position in table.indexes.
	position int
	fields   []indexedField
	// isReady is false only in the temporary instance with which the host builds the index.
	isReady bool
}

func (t *table) indexNamed(name string) *tableIndex {
	var known []string
	for _, x := range t.indexes {
		if x.name == name {
			return x
		}
		known = append(known, x.name)
	}
	panic(fmt.Sprintf("the table `%s` has no index %q; its tags declare %q", t.name, name, known))
}

// entry returns the key that a row has in the index, or "" if there is no row.
func (x *tableIndex) entry(key string, row unsafe.Pointer) (string, *fault) {
	if row == nil {
		return "", nil
	}
	list := make([]byte, 0, usualKeyBytes)
	for _, f := range x.fields {
		if list = f.appendPart(list, f.plan, unsafe.Add(row, f.offset)); list == nil {
			return "", faultf("the index `%s` cannot have `%s` of the row %s; "+
				"want a string, an integer of 64 bits, a bool or null",
				x.table, f.name, showKey(key))
		}
	}
	if list = append(list, key...); len(list) > maxKeyBytes {
		return "", faultf("the row %s has a key of %d bytes in the index `%s`; want at most %d",
			showKey(key), len(list), x.table, maxKeyBytes)
	}
	return view(list), nil
}

// split divides an entry into the indexed values and the row's key. isClaim is true if the values must be unique.
func (x *tableIndex) split(entry string) (values, key string, isClaim bool) {
	key, isClaim = entry, x.unique
	for range x.fields {
		key, isClaim = skipPart(key), isClaim && key[0] != nullPart
	}
	return entry[:len(entry)-len(key)], key, isClaim
}

type uniqueValue struct {
	index  *tableIndex
	values string
}

func (u uniqueValue) check() *fault {
	span := keysWith(u.values)
	if entries, _ := span.page(u.index.table, 2); len(entries) > 1 {
		return faultf("the index `%s` is unique, and two rows have %s; give one another value",
			u.index.table, showKey(u.values))
	}
	return nil
}

// reindex replaces the entries of a row with those of a value, which is nil for a deleted row.
func (t *table) reindex(row *heldRow, value unsafe.Pointer) {
	for _, x := range t.indexes {
		entry, failure := x.entry(row.key, value)
		t.db.must(failure)
		before := row.entries[x.position]
		if entry == before || !x.isReady {
			continue
		}
		if t.mustBeWritable(); before != "" && !t.db.remove(x.table, before) {
			t.db.must(t.wrongEntry(x, row.key))
		}
		if row.entries[x.position] = entry; entry != "" {
			t.db.put(x.table, entry, 0, nil)
			if values, _, isClaim := x.split(entry); isClaim {
				t.claimed = append(t.claimed, uniqueValue{x, values})
			}
		}
	}
	row.probes = nil
}

func (x *tableIndex) has(entry string) bool {
	_, found := getStored(x.table, entry)
	return found
}

func (t *table) wrongEntry(x *tableIndex, key string) *fault {
	return faultf("the index `%s` has the row %s under another value; make the unmarshalling of %s deterministic, "+
		"and upgrade the fsm", x.table, showKey(key), t.row.name)
}

// A probe records one memory word of an indexed field. Go cannot intercept writes, so every index read must check all
// held rows for changes. Probes make that check take a few instructions per row.
type probe struct {
	at   unsafe.Pointer
	size uintptr
	was  uint64
	// pinned keeps the word's target alive, so that its address cannot be reused for a different value.
	pinned unsafe.Pointer
}

// reindexAll updates the entries of all changed rows. renewProbes makes a later reindexAll in the same call cheaper.
func (t *table) reindexAll(renewProbes bool) {
	if len(t.indexes) == 0 {
		return
	}
	for _, row := range t.held {
		mayDiffer := row.probes == nil && row.at != nil
		for at := range row.probes {
			if p := &row.probes[at]; loadUint(p.at, p.size) != p.was {
				mayDiffer = true
			}
		}
		if mayDiffer {
			t.reindex(row, row.at)
			if renewProbes {
				t.watch(row)
			}
		}
	}
}

func (t *table) watch(row *heldRow) {
	if row.probes = nil; row.at == nil || t.db.access != writeAccess {
		return
	}
	for _, x := range t.indexes {
		// A string needs two probes.
		row.probes = slices.Grow(row.probes, 2*len(x.fields))
		for _, f := range x.fields {
			if row.probes = appendProbes(row.probes, f.plan.typ, unsafe.Add(row.at, f.offset)); row.probes == nil {
				return
			}
		}
	}
}

// appendProbes appends the probes for a field. It returns nil if probes cannot detect every change of the type.
func appendProbes(probes []probe, t reflect.Type, at unsafe.Pointer) []probe {
	const word = unsafe.Sizeof(at)
	add := func(at unsafe.Pointer, size uintptr, pinned unsafe.Pointer) {
		probes = append(probes, probe{at, size, loadUint(at, size), pinned})
	}
	switch kind := t.Kind(); {
	case kind <= reflect.Uintptr:
		add(at, t.Size(), nil)
	case kind == reflect.String:
		add(at, word, target(at))
		add(unsafe.Add(at, word), word, nil)
	case kind == reflect.Pointer:
		if add(at, word, target(at)); target(at) != nil {
			return appendProbes(probes, t.Elem(), target(at))
		}
	case planOf(t).kind == kindTime || kind == reflect.Array && partKind(t) != "":
		for offset := uintptr(0); offset < t.Size(); offset += uintptr(t.Align()) {
			add(unsafe.Add(at, offset), uintptr(t.Align()), nil)
		}
	default:
		return nil
	}
	return probes
}
