package coracle

// Tracks the rows that a call uses, loading them from the host and writing changes back.

import (
	"bytes"
	"fmt"
	"reflect"
	"unicode/utf8"
	"unsafe"
)

// A table is the non-generic implementation of Table.
type table struct {
	db      *database
	name    string
	field   *tableID
	key     reflect.Type
	keys    keyType
	version int
	indexes []*tableIndex
	traits  rowTraits
	rowCodec

	// layout is the catalog's number for the row format of this build. versions maps each layout to its `version` tag.
	layout   uint32
	versions map[uint32]int
	// reordered is the reason to refuse a conversion, if the fields of the key have changed their order.
	reordered *fault

	workingSet
}

// maxListedRows is the number of rows up to which a list is faster than a map.
const maxListedRows = 6

// A workingSet contains the rows of one table that the current command or query has used.
type workingSet struct {
	// byKey is nil until more than maxListedRows are held.
	byKey map[string]*heldRow
	// held lists the rows in order of first use. They are written in the same order.
	held []*heldRow
	// added lists the new rows that may not have been sent to the host yet.
	added []*heldRow
	// claimed lists the new values in unique indexes. They are checked at commit, so that two rows can swap values.
	claimed []uniqueValue
	// replaced has the values that Set has taken out of the table.
	replaced []replacedValue
	// clears counts the calls to Clear, so that a running scan can detect that its page is stale.
	clears int
}

// A heldRow is the current call's view of one key.
type heldRow struct {
	key string
	// at points to the decoded row. It is nil if the row does not exist.
	at unsafe.Pointer
	// saved is the JSON of the row while it is unchanged, or nil if it must be written.
	saved []byte
	// original is a copy of a flat row as it was read, until the row is saved or deleted.
	original unsafe.Pointer
	// isOwn is true if this build encoded saved. Another SDK may encode the same row differently.
	isOwn bool
	// isWritten is true if the current call has stored the row.
	isWritten bool
	// parts are the pointers, maps and slices that were made when the row was read.
	parts []reference
	// entries contains the row's stored key in each index, or "" if the row has no entry.
	entries []string
	// probes detect changes to the indexed fields. If probes is nil, the entries must be recomputed and compared.
	probes []probe
}

// reset releases all rows. A small set keeps its emptied heldRows for the next call, because allocation is expensive.
func (w *workingSet) reset() {
	if max(len(w.held), len(w.added)) > maxListedRows {
		*w = workingSet{}
		return
	}
	for _, row := range w.held {
		clear(row.entries)
		*row = heldRow{entries: row.entries}
	}
	*w = workingSet{held: w.held[:0], added: w.added[:0]}
}

// hold adds a key without a row to the working set, reusing a heldRow that reset has left if possible.
func (t *table) hold(key string) (row *heldRow) {
	if count := len(t.held); count < cap(t.held) {
		row = t.held[:count+1][count]
	}
	if row == nil {
		row = new(heldRow)
		if len(t.indexes) > 0 {
			row.entries = make([]string, len(t.indexes))
		}
	}
	row.key = key
	if t.held = append(t.held, row); len(t.held) > maxListedRows {
		if t.byKey == nil {
			t.byKey = make(map[string]*heldRow, 4*maxListedRows)
		}
		for _, row := range t.held[len(t.byKey):] {
			t.byKey[row.key] = row
		}
	}
	return row
}

// find returns nil if the call has not used the key.
func (w *workingSet) find(key string) *heldRow {
	if w.byKey != nil {
		return w.byKey[key]
	}
	for _, row := range w.held {
		if row.key == key {
			return row
		}
	}
	return nil
}

func (t *table) fetch(key string) *heldRow {
	if row := t.find(key); row != nil {
		return row
	}
	if stored, found := getStored(t.name, key); found {
		return t.holdStored(stored)
	}
	return t.hold(key)
}

// holdStored decodes a row into the working set. If the key is already held, it returns that row, which may be newer.
func (t *table) holdStored(stored storedRow) *heldRow {
	if row := t.find(stored.key); row != nil {
		return row
	}
	at, parts := t.decode(stored)
	row := t.hold(stored.key)
	row.at, row.saved, row.parts = at, stored.value, parts
	if t.isFlat {
		row.original = t.clone(at)
	}
	if stored.layout != t.layout {
		row.saved, row.isOwn = t.encode(row.key, at), true
	}
	for _, x := range t.indexes {
		row.entries[x.position], _ = x.entry(row.key, at)
	}
	t.watch(row)
	return row
}

func (t *table) has(key string) bool {
	if row := t.find(key); row != nil {
		return row.at != nil
	}
	_, found := getStored(t.name, key)
	return found
}

// holdForWrite holds a key whose row will be replaced or deleted. It reads the old row only if an index needs it.
func (t *table) holdForWrite(key string) *heldRow {
	if t.find(key) != nil || len(t.indexes) > 0 {
		return t.fetch(key)
	}
	return t.hold(key)
}

// A replacedValue is a former row to which the command may still have a pointer.
type replacedValue struct {
	key string
	// before is a shallow copy, because the new row may share maps and slices with the former row.
	at, before unsafe.Pointer
}

// heldValue returns the pointer that the call already has for a key, or nil.
func (t *table) heldValue(key string) unsafe.Pointer {
	if row := t.find(key); row != nil {
		return row.at
	}
	return nil
}

// detach moves a row to new memory, so that earlier pointers keep their value.
func (t *table) detach(key string) {
	if at := t.heldValue(key); at != nil {
		t.replaced = append(t.replaced, replacedValue{key, at, t.clone(at)})
		t.find(key).at, t.find(key).probes = t.clone(t.zero), nil
	}
}

func (t *table) checkReplaced() {
	for _, value := range t.replaced {
		if !t.haveSameMemory(value.at, value.before) {
			panic(fmt.Sprintf("the row %s of the table `%s` was changed through a pointer from before Set; "+
				"the change would not be stored, so use the pointer that Set returns, or a copy", showKey(value.key), t.name))
		}
	}
}

func (t *table) haveSameMemory(a, b unsafe.Pointer) bool {
	return unsafe.String((*byte)(a), t.row.size) == unsafe.String((*byte)(b), t.row.size)
}

// insert returns a row for the caller to fill.
func (t *table) insert(key string) *heldRow {
	if len(key) > maxKeyBytes {
		t.db.must(faultf("the key %s of the table `%s` has %d bytes; want at most %d",
			showKey(key), t.name, len(key), maxKeyBytes))
	}
	for rest := key; rest != ""; {
		if rest[0] != stringPart {
			rest = skipPart(rest)
			continue
		}
		var part any
		part, rest = cutPart(rest)
		if text, _ := part.(string); !utf8.ValidString(text) {
			t.db.must(faultf("the key %s of the table `%s` is not UTF-8; use bytes for such keys",
				showKey(key), t.name))
		}
	}
	row := t.holdForWrite(key)
	if row.at == nil {
		row.at, t.added = t.clone(t.zero), append(t.added, row)
	}
	return row
}

func (t *table) remove(key string) bool {
	if len(key) > maxKeyBytes {
		return false
	}
	row := t.holdForWrite(key)
	wasHeld := row.at != nil
	row.at, row.saved, row.original, row.probes = nil, nil, nil, nil
	t.reindex(row, nil)
	return t.db.remove(t.name, key) || wasHeld
}

func (t *table) count() int {
	t.saveAdded()
	return int(hostStore.Count(t.name))
}

func (t *table) clear() {
	t.db.clear(t.name)
	for _, x := range t.indexes {
		t.db.clear(x.table)
	}
	t.workingSet = workingSet{clears: t.clears + 1}
}

// saveAdded writes the new rows, so that the host has every key. That suffices for a scan or a count, because held rows
// override the host's values.
func (t *table) saveAdded() {
	for _, row := range t.added {
		t.save(row)
	}
	t.added = nil
}

func (t *table) commit() {
	if len(t.held) == 0 {
		return
	}
	t.checkReplaced()
	for _, row := range t.held {
		t.save(row)
	}
	t.reindexAll(false)
	for _, row := range t.held {
		// A custom unmarshal method may reject or alter the stored value. Decode the row now, or it might be impossible
		// to read or delete later.
		if t.traits.hasCustomReader && row.isWritten && row.at != nil {
			stored, _ := t.decode(storedRow{row.key, t.layout, row.saved})
			t.reindex(row, stored)
		}
	}
	for _, value := range t.claimed {
		t.db.must(value.check())
	}
}

// save writes a row if it has changed.
func (t *table) save(row *heldRow) {
	before := row.original
	if row.at == nil || before != nil && t.haveSameMemory(row.at, before) {
		return
	}
	row.original = nil
	text := t.encode(row.key, row.at)
	// If a command changed a flat row's memory, different JSON is a real change and not another SDK's formatting.
	isChanged := before != nil && t.db.access == writeAccess
	if row.saved != nil && !row.isOwn && !isChanged && !bytes.Equal(text, row.saved) {
		before, _ = t.decode(storedRow{row.key, t.layout, row.saved})
		row.saved = t.encode(row.key, before)
	}
	if row.isOwn = true; bytes.Equal(text, row.saved) {
		return
	}
	t.mustBeWritable()
	t.checkSize(row.key, text)
	t.db.put(t.name, row.key, t.layout, text)
	row.saved, row.isWritten = text, true
}

func (t *table) checkSize(key string, value []byte) {
	if len(value) > maxRowBytes {
		t.db.must(faultf("the row %s of the table `%s` has %d bytes; want at most %d",
			showKey(key), t.name, len(value), maxRowBytes))
	}
}

func (t *table) readKey(keys keyType, key string, into reflect.Value) *fault {
	if keys.decode(key, into) {
		return nil
	}
	return faultf("the key %s of the table `%s` does not fit in %v; give the keys their former type",
		showKey(key), t.name, t.key)
}
