package coracle

// How indexes follow their rows, and how a new one is filled.

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"reflect"
	"slices"
	"unsafe"
)

const (
	fillIndexes = "coracle_fill_indexes"
	// A slice of the filling ends at either of these.
	maxFillRows, maxFillBytes = 200, 128 << 10
	// rereadRows is how many rows at the start of a slice are read twice, to notice a migration that draws random numbers.
	rereadRows = 8

	indexFilling, indexReady, indexFailed = "filling", "ready", "failed"
)

type tableIndex struct {
	// table is what the host calls it.
	name, table string
	unique      bool
	// position is its place among those of its table.
	position int
	fields   []*field
	// kinds has "" for a field whose type does not tell.
	kinds []string
	// sdk is that of its record in the catalog, and tells how it spells times.
	sdk string
}

func holdsTime(f *field) bool {
	p := f.plan
	for p.kind == kindPointer {
		p = p.elem
	}
	return p.isPlainTime()
}

// appendPart adds the part for a value of one of its fields, or returns nil if that makes none.
func (x *tableIndex) appendPart(list []byte, f *field, p *plan, at unsafe.Pointer) []byte {
	if x.sdk == sdkWithInstants && holdsTime(f) {
		if instant, isTime := instantAt(p, at); isTime {
			return appendTextPart(list, stringPart, spellInstant(instant))
		}
	}
	return appendFieldPart(list, p, at)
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
	var list []byte
	for _, f := range x.fields {
		if list = x.appendPart(list, f, f.plan, unsafe.Add(row, f.offset)); list == nil {
			return "", faultf("the index `%s` cannot have `%s` of the row %s; want a string, an integer of 64 bits, a bool or null",
				x.table, f.name, showKey(key))
		}
	}
	if list = append(list, key...); len(list) > maxKeyBytes {
		return "", faultf("the row %s has a key of %d bytes in the index `%s`; want at most %d", showKey(key), len(list), x.table, maxKeyBytes)
	}
	return view(list), nil
}

// split takes an entry apart. isClaim tells that no other row may have these values.
func (x *tableIndex) split(entry string) (values, key string, isClaim bool) {
	key, isClaim = entry, x.unique
	for range x.fields {
		var value any
		value, key = cutPart(key)
		isClaim = isClaim && value != nil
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
		return faultf("the index `%s` is unique, and two rows have %s; give one another value", u.index.table, showKey(u.values))
	}
	return nil
}

// reindex brings the entries of a row up to date.
func (t *table) reindex(row *heldRow) {
	for _, x := range t.indexes {
		entry, wrong := x.entry(row.key, row.at)
		before := row.entries[x.position]
		// A stored row that the index cannot have is for the filling to report.
		if entry == before && (wrong == nil || t.stateOf(x) != indexReady && row.isInherited) || t.stateOf(x) == indexFailed {
			continue
		}
		t.db.must(wrong)
		if t.mustBeWritable(); before != "" && !t.db.remove(x.table, before) && t.isFilledTo(x, row.key) {
			t.handleMissingEntry(x, row.key)
		}
		if row.entries[x.position] = entry; entry != "" {
			t.db.put(x.table, entry, 0, nil)
			if values, _, isClaim := x.split(entry); isClaim {
				t.claimed = append(t.claimed, uniqueValue{x, values})
			}
		}
	}
	t.watch(row)
}

// isFilledTo tells whether an index must have the entry of a stored row.
func (t *table) isFilledTo(x *tableIndex, key string) bool {
	return t.stateOf(x) == indexReady || hex.EncodeToString([]byte(key)) <= t.catalog.Indexes[x.name].After
}

func (t *table) lacksEntry(x *tableIndex, key, entry string) bool {
	if !t.isFilledTo(x, key) {
		return false
	}
	_, found := getStored(x.table, entry)
	return !found
}

// handleMissingEntry refuses a command, which cannot find the entry that the row has instead. An upgrade has the index filled anew.
func (t *table) handleMissingEntry(x *tableIndex, key string) {
	if running.isCommand {
		t.db.must(t.wrongEntry(x, key))
	}
	t.db.clear(x.table)
	t.setState(x, indexRecord{State: indexFilling})
	t.isIndexed = false
}

func (t *table) wrongEntry(x *tableIndex, key string) *fault {
	return faultf("the index `%s` has the row %s under another value; let %s and its Migrate always read a row alike, and give the table the tag `version:\"%d\"`",
		x.table, showKey(key), t.row.name, t.version+1)
}

// A probe remembers a word of an indexed field. Go does not tell of writes, so each read of an index must look at all held rows,
// and that must take only a few instructions for each.
type probe struct {
	at   unsafe.Pointer
	size uintptr
	was  uint64
	// pinned keeps the address in the word from being used again.
	pinned unsafe.Pointer
}

func (t *table) reindexAll() {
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
			t.reindex(row)
		}
	}
}

func (t *table) watch(row *heldRow) {
	if row.probes = nil; row.at == nil || t.db.access != writeAccess {
		return
	}
	for _, x := range t.indexes {
		for _, f := range x.fields {
			if row.probes = appendProbes(row.probes, f.plan.typ, unsafe.Add(row.at, f.offset)); row.probes == nil {
				return
			}
		}
	}
}

// appendProbes returns nil for a type whose words do not tell all.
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

func (t *table) mustBeReady(x *tableIndex) {
	switch t.stateOf(x) {
	case indexFilling:
		t.db.must(faultf("the index `%s` is still filling; try again later", x.table))
	case indexFailed:
		t.db.must(t.failure(x))
	}
}

func (t *table) failure(x *tableIndex) *fault {
	return faultf("the index `%s` has failed: %s; mend the rows, and upgrade again", x.table, t.catalog.Indexes[x.name].Reason)
}

// fill is the timer method. It does one slice, and sets itself again if there is more, or a failure to report.
func (db *database) fill() {
	if t, x := db.firstIndexIn(indexFilling); x != nil {
		t.setState(x, t.fillSlice(x))
	} else if t, x := db.firstIndexIn(indexFailed); x != nil {
		// Operators see a dormant timer. The bug has a run of its own, or it would undo the record of the failure.
		panic(t.failure(x).Error())
	}
	if _, x := db.firstIndexIn(indexFilling, indexFailed); x != nil {
		list := binary.LittleEndian.AppendUint64(beginEffect("After", setEffect), uint64(max(now(), 1)))
		running.effects = appendSized(list, fillIndexes)
	}
}

func (db *database) firstIndexIn(states ...string) (*table, *tableIndex) {
	for _, t := range db.tables {
		for _, x := range t.indexes {
			if slices.Contains(states, t.stateOf(x)) {
				return t, x
			}
		}
	}
	return nil, nil
}

// fillSlice returns how far the index has come.
func (t *table) fillSlice(x *tableIndex) indexRecord {
	span, size := keysWith(""), 0
	if after, err := hex.DecodeString(t.catalog.Indexes[x.name].After); err == nil {
		span.pass(string(after))
	}
	rows, more := span.page(t.name, maxFillRows)
	for at, stored := range rows {
		rereads := at < rereadRows && stored.layout != t.layout
		if rereads {
			size += len(stored.value)
		}
		if wrong := t.fillRow(x, stored, rereads); wrong != nil {
			t.db.clear(x.table)
			return indexRecord{State: indexFailed, Reason: wrong.Error()}
		}
		if size += len(stored.key) + len(stored.value); size >= maxFillBytes || more && at == len(rows)-1 {
			return indexRecord{State: indexFilling, After: hex.EncodeToString([]byte(stored.key))}
		}
	}
	return indexRecord{State: indexReady}
}

func (t *table) storedEntry(x *tableIndex, stored storedRow) (string, *fault) {
	row, _, wrong := t.decode(stored)
	if wrong != nil {
		return "", wrong
	}
	return x.entry(stored.key, row)
}

func (t *table) fillRow(x *tableIndex, stored storedRow, rereads bool) *fault {
	entry, wrong := t.storedEntry(x, stored)
	if wrong != nil {
		return wrong
	}
	if rereads {
		if again, _ := t.storedEntry(x, stored); again != entry {
			return faultf("the row %s gives another value each time it is read, by a fault of %s or its Migrate", showKey(stored.key), t.row.name)
		}
	}
	t.db.put(x.table, entry, 0, nil)
	if values, _, isClaim := x.split(entry); isClaim {
		return uniqueValue{x, values}.check()
	}
	return nil
}
