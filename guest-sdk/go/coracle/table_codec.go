package coracle

// Converts rows to and from their stored values.

import (
	"bytes"
	"unsafe"
)

// usualRowBytes is the initial capacity of the buffer for an encoded row.
const usualRowBytes = 128

// A rowCodec describes the row type of a table.
type rowCodec struct {
	row  *plan
	zero unsafe.Pointer
	// clone makes a shallow copy without reflection.
	clone func(from unsafe.Pointer) unsafe.Pointer
	// isFlat is true if a row has no pointers, maps or slices, so that comparing its memory detects every change.
	isFlat bool
	// spare is reused from row to row. It is nil while in use, because the author's marshalling may read a table.
	spare *rowScratch
}

func newRowCodec(row *plan, clone func(unsafe.Pointer) unsafe.Pointer) rowCodec {
	return rowCodec{row: row, zero: row.allocate(), clone: clone, isFlat: !mayRefer(row.typ)}
}

type rowScratch struct {
	keeper keeper
	reader reader
	loader loader
	writer writer
}

func (t *table) takeScratch() *rowScratch {
	s := t.spare
	if t.spare = nil; s == nil {
		s = &rowScratch{keeper: *t.keeperOf(nil)}
		s.loader.root = sharedObject{plan: s.keeper.reference().plan, holder: unsafe.Pointer(&s.keeper.root)}
		s.reader = reader{state: &s.keeper, maxRole: private, marked: true, loader: &s.loader}
		s.reader.limit = maxStateDepth
	}
	return s
}

func (t *table) keeperOf(row unsafe.Pointer) *keeper {
	return &keeper{plan: t.row, root: row, first: t.zero, isRow: true}
}

func (t *table) encode(key string, at unsafe.Pointer) []byte {
	s := t.takeScratch()
	s.keeper.root = at
	var chunks [][]byte
	var err error
	if w := &s.writer; t.isFlat && !t.traits.hasCustomReader {
		// A flat row without custom unmarshalling needs neither a search for shared objects nor a round-trip check.
		w.pass, w.maxRole, w.state, w.typed, w.escapes = treePass, hidden, &s.keeper, true, true
		w.out = make([]byte, 0, usualRowBytes)
		if w.value(t.row, at); w.err == nil && !w.marked && w.chunks == nil {
			s.keeper.root, t.spare = nil, s
			return w.out
		}
		w.finish()
		chunks, err = w.chunks, w.err.asError()
	} else {
		chunks, err = s.keeper.saveWith(w)
	}
	s.writer = writer{}
	if err != nil {
		t.db.must(faultf("the row %s of the table `%s` cannot be saved: %v", showKey(key), t.name, err))
	}
	if s.keeper.root, t.spare = nil, s; len(chunks) == 1 {
		return chunks[0]
	}
	return bytes.Join(chunks, nil)
}

func (t *table) decode(stored storedRow) (row unsafe.Pointer, parts []reference) {
	row = t.clone(t.zero)
	parts, failure := t.readInto(row, &stored)
	t.mustBeReadable(stored.key, failure)
	return row, parts
}

// readInto fills a row that has its zero value.
func (t *table) readInto(row unsafe.Pointer, stored *storedRow) (parts []reference, failure *fault) {
	if stored.layout == t.layout && !bytes.HasPrefix(stored.value, []byte(markPrefix)) {
		if parts, isRead := t.readUnmarked(row, stored.value); isRead {
			return parts, nil
		}
		t.row.value(row).SetZero()
	}
	k := t.keeperOf(row)
	failure = t.readWith(k, stored.value, t.versions[stored.layout])
	return k.parts, failure
}

// readUnmarked is the fast path for a row without a header line. It returns false on any error, including a header line
// after the row.
func (t *table) readUnmarked(row unsafe.Pointer, value []byte) (parts []reference, isRead bool) {
	s := t.takeScratch()
	r := &s.reader
	s.keeper.root, r.text, r.pos, r.borrows = row, value, 0, t.db.access == readAccess
	if r.value(t.row, row); r.err != nil || r.pos < len(value) || len(r.deferred) > 0 {
		return nil, false
	}
	parts = s.keeper.parts
	s.keeper.root, s.keeper.parts, r.text, t.spare = nil, nil, nil, s
	return parts, true
}

func (t *table) mustBeReadable(key string, failure *fault) {
	if failure != nil {
		t.db.must(faultf("the row %s of the table `%s` cannot be read: %v", showKey(key), t.name, failure))
	}
}

// readRow migrates a value of an earlier version. The flags and orders are those of a conversion.
func (t *table) readRow(value []byte, version int, flags byte, orders mapOrders) (*keeper, *fault) {
	k := t.keeperOf(t.row.allocate())
	k.dropsUnknown, k.orders = flags&dropUnknownFields != 0, orders
	return k, t.readWith(k, value, version)
}

func (t *table) readWith(k *keeper, value []byte, version int) *fault {
	if version < t.version {
		// Other rows may or may not have been converted yet, so a migration must not depend on tables.
		defer func(before access) { t.db.access = before }(t.db.access)
		k.rowVersion, t.db.access = version, noAccess
	}
	if err := k.read(value); err != nil {
		return faultf("%v; correct %s or its Migrate", err, t.row.name)
	}
	return nil
}
