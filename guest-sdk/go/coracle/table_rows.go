package coracle

// The rows that a call holds, and how they get from and to the host.

import (
	"bytes"
	"reflect"
	"unicode/utf8"
	"unsafe"
)

// A table is what stands behind a Table.
type table struct {
	db      *database
	name    string
	field   *tableID
	key     reflect.Type
	keys    keyType
	row     *plan
	zero    unsafe.Pointer
	version int
	indexes []*tableIndex

	// layout is that of the rows which this build writes, and versions has the author's version of each.
	layout   uint32
	versions map[uint32]int
	// isIndexed spares a look at the catalog: an index that is ready stays so until the next restore.
	isIndexed bool

	workingSet
}

// A workingSet lasts for one command or query.
type workingSet struct {
	byKey map[string]*heldRow
	// held has the same rows in the order of their first use, which is that of their writes.
	held []*heldRow
	// added are those whose keys the host may not have yet.
	added []*heldRow
	// claimed are the new values in unique indexes. They are checked at the end, so that two rows can swap theirs.
	claimed []uniqueValue
	catalog *catalogEntry
	// clears tells a scan that its page is gone.
	clears int
}

// A heldRow is what a call knows of a key.
type heldRow struct {
	key string
	// at is nil if there is no row.
	at unsafe.Pointer
	// saved is the JSON of the row while it is unchanged, or nil if it must be written.
	saved []byte
	// isOwn: this build has spelled saved. Another SDK may spell the same row differently.
	isOwn bool
	// isInherited: the host had the row before this call.
	isInherited bool
	// isConverted: the host has the row in another layout, so a migration or a default may have made its indexed fields.
	isConverted bool
	// isWritten: this call has stored the row.
	isWritten bool
	// parts are the pointers, maps and slices that were made when the row was read.
	parts []reference
	// entries are its keys in the indexes, as the host has them; "" is none.
	entries []string
	// probes notice a change of those. It is nil if only making them again can tell.
	probes []probe
}

func (t *table) hold(row *heldRow) *heldRow {
	if t.byKey == nil {
		t.byKey = map[string]*heldRow{}
	}
	row.entries = make([]string, len(t.indexes))
	t.byKey[row.key], t.held = row, append(t.held, row)
	return row
}

func (t *table) fetch(key string) *heldRow {
	if row := t.byKey[key]; row != nil {
		return row
	}
	if stored, found := getStored(t.name, key); found {
		return t.holdStored(stored)
	}
	return t.hold(&heldRow{key: key})
}

// holdStored prefers what the call knows of the key, which may be newer.
func (t *table) holdStored(stored storedRow) *heldRow {
	if row := t.byKey[stored.key]; row != nil {
		return row
	}
	at, parts, wrong := t.decode(stored)
	t.db.must(wrong)
	row := t.hold(&heldRow{key: stored.key, at: at, saved: stored.value, isInherited: true, parts: parts})
	if row.isConverted = stored.layout != t.layout; row.isConverted {
		row.saved, row.isOwn = t.encode(row.key, at), true
	}
	for _, x := range t.indexes {
		// A row that an index cannot have must stay readable, so that it can be repaired.
		row.entries[x.position], _ = x.entry(row.key, at)
	}
	t.watch(row)
	return row
}

func (t *table) has(key string) bool {
	if row := t.byKey[key]; row != nil {
		return row.at != nil
	}
	_, found := getStored(t.name, key)
	return found
}

// replacing reads the former row only if an index needs its fields.
func (t *table) replacing(key string) *heldRow {
	needsRow := t.byKey[key] != nil
	for _, x := range t.indexes {
		needsRow = needsRow || t.stateOf(x) != indexFailed
	}
	if needsRow {
		return t.fetch(key)
	}
	return t.hold(&heldRow{key: key})
}

// insert returns a row for the caller to fill.
func (t *table) insert(key string) *heldRow {
	if len(key) > maxKeyBytes {
		t.db.must(faultf("the key %s of the table `%s` has %d bytes; want at most %d", showKey(key), t.name, len(key), maxKeyBytes))
	}
	for rest := key; rest != ""; {
		var part any
		part, rest = cutPart(rest)
		if text, _ := part.(string); !utf8.ValidString(text) {
			t.db.must(faultf("the key %s of the table `%s` is not UTF-8; use bytes for such keys", showKey(key), t.name))
		}
	}
	row := t.replacing(key)
	if row.at == nil {
		row.at, t.added = t.row.fresh(), append(t.added, row)
	}
	return row
}

func (t *table) remove(key string) bool {
	if len(key) > maxKeyBytes {
		return false
	}
	row := t.replacing(key)
	wasHeld := row.at != nil
	row.at, row.saved, row.probes = nil, nil, nil
	t.reindex(row)
	return t.db.remove(t.name, key) || wasHeld
}

func (t *table) count() int {
	t.saveAdded()
	return int(hostStore.Count(t.name))
}

func (t *table) clear() {
	t.db.clear(t.name)
	for _, x := range t.indexes {
		if t.db.clear(x.table); t.stateOf(x) != indexReady {
			t.setState(x, indexRecord{State: indexReady})
		}
	}
	t.workingSet = workingSet{catalog: t.catalog, clears: t.clears + 1}
}

// saveAdded gives the host all keys. A scan or a count needs no more, since held rows stand in for the host's.
func (t *table) saveAdded() {
	for _, row := range t.added {
		t.save(row)
	}
	t.added = nil
}

func (t *table) commit() {
	for _, row := range t.held {
		t.save(row)
	}
	t.reindexAll()
	for _, value := range t.claimed {
		t.db.must(value.check())
	}
}

// save writes a row if it has changed.
func (t *table) save(row *heldRow) {
	if row.at == nil {
		return
	}
	text := t.encode(row.key, row.at)
	if row.saved != nil && !row.isOwn && !bytes.Equal(text, row.saved) {
		before, _, wrong := t.decode(storedRow{row.key, t.layout, row.saved})
		t.db.must(wrong)
		row.saved = t.encode(row.key, before)
	}
	if row.isOwn = true; bytes.Equal(text, row.saved) {
		return
	}
	if t.mustBeWritable(); len(text) > maxRowBytes {
		t.db.must(faultf("the row %s of the table `%s` has %d bytes; want at most %d", showKey(row.key), t.name, len(text), maxRowBytes))
	}
	for _, x := range t.indexes {
		if entry := row.entries[x.position]; row.isConverted && entry != "" && t.lacksEntry(x, row.key, entry) {
			t.handleMissingEntry(x, row.key)
		}
	}
	t.db.put(t.name, row.key, t.layout, text)
	row.saved, row.isConverted, row.isWritten = text, false, true
}

func (t *table) keeperOf(row unsafe.Pointer) *keeper {
	return &keeper{plan: t.row, root: row, first: t.zero, isRow: true}
}

func (t *table) encode(key string, at unsafe.Pointer) []byte {
	chunks, err := t.keeperOf(at).save()
	if err != nil {
		t.db.must(faultf("the row %s of the table `%s` cannot be saved: %v", showKey(key), t.name, err))
	}
	return bytes.Join(chunks, nil)
}

// decode reads a row, and migrates it if it has an earlier version.
func (t *table) decode(stored storedRow) (row unsafe.Pointer, parts []reference, wrong *fault) {
	k := t.keeperOf(t.row.fresh())
	if version := t.versions[stored.layout]; version < t.version {
		// A migration that looked at tables would give another row each time, and leave the indexes behind.
		defer func(before access) { t.db.access = before }(t.db.access)
		k.rowVersion, t.db.access = version, noAccess
	}
	if err := k.read(stored.value); err != nil {
		return nil, nil, faultf("the row %s of the table `%s` cannot be read: %v; correct %s or its Migrate", showKey(stored.key), t.name, err, t.row.name)
	}
	return k.root, k.parts, nil
}

func (t *table) readKey(key string, into reflect.Value) *fault {
	if t.keys.decode(key, into) {
		return nil
	}
	return faultf("the key %s of the table `%s` does not fit in %v; give the keys their former type", showKey(key), t.name, t.key)
}
