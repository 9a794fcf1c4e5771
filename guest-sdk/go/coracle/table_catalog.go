package coracle

// Opens the tables when a plugin starts. The host has written the catalog; see docs/reference/contract-tables.md.

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
)

const (
	catalogTable = ".catalog"
	indexReady   = "ready"
)

func (db *database) open(load func() error) error {
	return db.transact(writeAccess, func() error {
		for _, t := range db.tables {
			db.must(t.open())
		}
		return load()
	})
}

func (t *table) open() *fault {
	var entry struct {
		AllowUnknownFields
		Current *uint32
		Layouts map[uint32]struct {
			AllowUnknownFields
			Version int
			Type    json.RawMessage
		}
		Indexes map[string]struct {
			AllowUnknownFields
			State string
		}
	}
	if stored, found := getStored(catalogTable, t.name); found {
		if err := Unmarshal(stored.value, &entry); err != nil {
			return faultf("the catalog of the table `%s` cannot be read: %v; run `coracle sdk update`", t.name, err)
		}
	}
	if entry.Current == nil {
		return faultf("the host has not prepared the table `%s`; this plugin needs Coracle 0.4.0 or later", t.name)
	}
	t.layout, t.versions = *entry.Current, map[uint32]int{}
	for number, layout := range entry.Layouts {
		t.versions[number] = layout.Version
		t.reordered = cmp.Or(t.reordered, t.checkKeyOrder(layout.Type))
	}
	for _, x := range t.indexes {
		x.isReady = entry.Indexes[x.name].State == indexReady
	}
	return nil
}

// adopt moves the entries of a saved map into the table that has replaced the map's field.
func (db *database) adopt(r *reader, id tableID) {
	t := id.forWriting()
	if !t.key.Comparable() {
		r.fail("the type %v cannot be a map key; read the field with Old.Take in a Migrate method, and Set its entries",
			t.key)
		return
	}
	saved := newVariable(reflect.MapOf(t.key, t.row.typ))
	r.whole(func() { r.value(saved.plan, saved.at) })
	if r.err == nil && t.version > 1 && saved.value.Len() > 0 {
		r.fail("the entries of a map have no version; move them into a table of version 1 first")
	}
	if r.err != nil {
		return
	}
	// A decoded key may not find its entry in the map, because == also compares the zones of times.
	type entry struct {
		encoded string
		inMap   reflect.Value
	}
	entries := make([]entry, 0, saved.value.Len())
	for key := range saved.value.Seq() {
		entries = append(entries, entry{t.keys.encode(key), key})
	}
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Compare(a.encoded, b.encoded) })
	hadRows := t.count() > 0
	for at := range entries {
		key, inMap := entries[at].encoded, entries[at].inMap
		if at > 0 && key == entries[at-1].encoded {
			db.must(faultf("the saved map `%s` has the key %s twice; remove one of the entries", t.name, showKey(key)))
		}
		if hadRows && t.has(key) {
			db.must(faultf("both the saved map and the table `%s` have the key %s; give the table another name",
				t.name, showKey(key)))
		}
		t.row.value(t.insert(key).at).Set(saved.value.MapIndex(inMap))
		// Store each row immediately, because holding all rows would triple the memory that the map uses.
		t.commit()
		t.workingSet = workingSet{}
	}
}
