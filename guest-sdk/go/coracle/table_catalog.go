package coracle

// The catalog, and how a build takes over the rows of the one before. docs/contract-tables.md has the rules.

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"unsafe"
)

const (
	catalogTable = ".catalog"
	sdkName      = "go"
	// sdkWithInstants marks an index that spells its times in their order, so that any other SDK fills it anew.
	sdkWithInstants = "go-2"
	// Each end of a table is tried up to the row that reaches either of these.
	sampledRows, sampledBytes = 100, 64 << 10
)

type catalogEntry struct {
	Key     []string                `json:"key"`
	Layouts map[uint32]layoutRecord `json:"layouts"`
	Indexes map[string]indexRecord  `json:"indexes"`
}

type layoutRecord struct {
	Version int             `json:"version"`
	Type    json.RawMessage `json:"type"`
}

type indexRecord struct {
	Unique   bool              `json:"unique"`
	Version  int               `json:"version"`
	SDK      string            `json:"sdk"`
	Defaults map[string]string `json:"defaults,omitempty"`
	State    string            `json:"state"`
	After    string            `json:"after,omitempty"`
	Reason   string            `json:"reason,omitempty"`
}

func (db *database) readCatalog(stored storedRow) (entry catalogEntry) {
	if err := json.Unmarshal(stored.value, &entry); err != nil {
		db.must(faultf("the catalog of the table `%s` cannot be read: %v; use the SDK that has written it", stored.key, err))
	}
	return entry
}

func (t *table) writeCatalog() { t.db.put(catalogTable, t.name, 0, appendAny(nil, t.catalog)) }

func (c *catalogEntry) isIndexed() bool {
	ready := 0
	for _, x := range c.Indexes {
		if x.State == indexReady {
			ready++
		}
	}
	return ready == len(c.Indexes)
}

func (t *table) stateOf(x *tableIndex) string {
	if t.isIndexed {
		return indexReady
	}
	if t.catalog == nil {
		stored, _ := getStored(catalogTable, t.name)
		entry := t.db.readCatalog(stored)
		t.catalog, t.isIndexed = &entry, entry.isIndexed() && t.db.access == writeAccess
	}
	return t.catalog.Indexes[x.name].State
}

func (t *table) setState(x *tableIndex, now indexRecord) {
	now.Unique, now.Version, now.SDK, now.Defaults = x.unique, t.version, x.sdk, t.catalog.Indexes[x.name].Defaults
	t.catalog.Indexes[x.name] = now
	t.writeCatalog()
}

func (db *database) open(load func() error) error {
	return db.transact(writeAccess, func() error {
		layouts, entries := storedLayouts(), map[string]catalogEntry{}
		for stored := range firstStored(catalogTable, math.MaxInt32, false) {
			entries[stored.key] = db.readCatalog(stored)
		}
		db.dropOthers(layouts, entries)
		for _, t := range db.tables {
			t.takeOver(entries[t.name], layouts[t.name])
		}
		if err := load(); err != nil {
			return err
		}
		for _, t := range db.tables {
			// The machine's Migrate may have changed rows, which the indexes must know before they are checked.
			t.commit()
			t.sample()
		}
		return nil
	})
}

// dropOthers removes the tables that are not declared, if the author has agreed to lose their rows.
func (db *database) dropOthers(layouts map[string][]uint32, entries map[string]catalogEntry) {
	isDeclared := func(name string) bool {
		return slices.ContainsFunc(db.tables, func(t *table) bool { return t.name == name })
	}
	for _, name := range slices.Sorted(maps.Keys(layouts)) {
		owner, fields, _ := strings.Cut(name, ".")
		switch _, isIndex := entries[owner].Indexes[fields]; {
		case owner == "" || isDeclared(name) || isIndex && isDeclared(owner):
		case isIndex || slices.Contains(db.dropped, name):
			db.clear(name)
		default:
			db.must(faultf("the table `%s` has rows, and is not declared; keep it, or give coracle.DropTable(%[1]q) to Serve, which deletes its rows", name))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		if !isDeclared(name) {
			db.remove(catalogTable, name)
		}
	}
}

// takeOver makes the table's entry of the former one. used are the layouts that rows have.
func (t *table) takeOver(old catalogEntry, used []uint32) {
	own := layoutRecord{t.version, appendAny(nil, shaper{isRow: true}.shape(t.row))}
	t.keys = keyTypeOf(t.key).storedAs(old.Key)
	t.catalog = &catalogEntry{t.keys.kinds(), map[uint32]layoutRecord{}, map[string]indexRecord{}}
	t.versions = map[uint32]int{}
	for _, number := range used {
		t.db.must(t.checkLayout(old, number, own))
		t.catalog.Layouts[number], t.versions[number] = old.Layouts[number], old.Layouts[number].Version
	}
	isNew := t.chooseLayout(old, own)
	if t.versions[t.layout] = t.version; len(t.versions) > maxLayouts {
		t.db.must(faultf("the table `%s` has rows of %d types already; change or delete the oldest rows first", t.name, maxLayouts))
	}
	for _, x := range t.indexes {
		t.catalog.Indexes[x.name] = t.takeOverIndex(x, old, used)
	}
	for _, name := range slices.Sorted(maps.Keys(old.Indexes)) {
		if _, isDeclared := t.catalog.Indexes[name]; !isDeclared {
			t.db.clear(t.name + "." + name)
		}
	}
	t.isIndexed = t.catalog.isIndexed()
	// A layout without rows is no reason to write, for a restore by the same build must change nothing.
	if isNew || !slices.Equal(old.Key, t.keys.kinds()) || !reflect.DeepEqual(old.Indexes, t.catalog.Indexes) {
		t.writeCatalog()
	}
}

// takeOverIndex clears an index unless this build would make the same entries.
func (t *table) takeOverIndex(x *tableIndex, old catalogEntry, used []uint32) indexRecord {
	former, defaults := old.Indexes[x.name], map[string]string{}
	if x.sdk = sdkName; slices.ContainsFunc(x.fields, holdsTime) {
		x.sdk = sdkWithInstants
	}
	isOwn := former.SDK == sdkName || former.SDK == x.sdk
	isKept := former.State != indexFailed && former.Unique == x.unique && former.Version == t.version
	for _, number := range slices.Sorted(maps.Keys(t.catalog.Layouts)) {
		shape, isCurrent := t.catalog.Layouts[number].shape(), t.versions[number] == t.version
		for _, f := range x.fields {
			if isCurrent && mayLack(shape, f.name) {
				defaults[f.name] = string(appendValue(nil, f.plan, f.plan.fresh()))
				isKept = isKept && defaults[f.name] == cmp.Or(former.Defaults[f.name], "null")
			}
			isKept = isKept && (isOwn || !slices.Contains(used, number) || isCurrent && hasPlainField(shape, f.name))
		}
	}
	if isKept {
		// Filling an index of an earlier SDK anew would keep its readers out, so it keeps its spelling of times. An empty one
		// changes that with the type of the rows, and no sooner, for a restore by the same build must change nothing.
		if _, isSameType := old.Layouts[t.layout]; isOwn && (len(used) > 0 || isSameType) {
			x.sdk = former.SDK
		}
		former.SDK = x.sdk
		return former
	}
	t.db.clear(x.table)
	made := indexRecord{Unique: x.unique, Version: t.version, SDK: x.sdk, Defaults: defaults, State: indexFilling}
	if len(used) == 0 {
		made.State = indexReady
	}
	return made
}

// chooseLayout finds the number for new rows.
func (t *table) chooseLayout(old catalogEntry, own layoutRecord) (isNew bool) {
	var highest uint32
	isKnown := false
	for _, highest = range slices.Sorted(maps.Keys(old.Layouts)) {
		if old.Layouts[highest].equals(own) {
			t.layout, isKnown = highest, true
		}
	}
	if !isKnown {
		t.layout = highest + 1
		t.catalog.Layouts[t.layout] = own
		return true
	}
	t.catalog.Layouts[t.layout] = old.Layouts[t.layout]
	return false
}

func (t *table) checkLayout(old catalogEntry, number uint32, own layoutRecord) *fault {
	_, migrates := t.row.receiver(t.zero).(migrator)
	switch former, isKnown := old.Layouts[number]; {
	case !isKnown:
		return faultf("the table `%s` has rows that the catalog does not describe; give this table another name", t.name)
	case !slices.Equal(old.Key, t.keys.kinds()):
		return faultf("the keys of the table `%s` have the parts %v, not %v; keep them, and copy the rows into a new table",
			t.name, old.Key, t.keys.kinds())
	case former.Version > t.version:
		return faultf("the table `%s` has rows of version %d, and this build knows %d; use a later build", t.name, former.Version, t.version)
	case former.Version < t.version && !migrates:
		return faultf("the table `%s` has rows of version %d; give %s a method Migrate", t.name, former.Version, t.row.name)
	case former.Version == t.version:
		if wrong := misfit(former.shape(), own.shape()); wrong != nil {
			return faultf("the rows of the table `%s` have another type: %v; give it the tag `version:\"%d\"`, and %s a method Migrate",
				t.name, wrong, t.version+1, t.row.name)
		}
	}
	return nil
}

func (t *table) sample() {
	key, unread := reflect.New(t.key).Elem(), t.count()
	for _, reverse := range []bool{false, true} {
		size := 0
		for stored := range firstStored(t.name, min(sampledRows, unread), reverse) {
			t.db.must(t.readKey(stored.key, key))
			row, _, wrong := t.decode(stored)
			t.db.must(wrong)
			t.checkEntries(stored.key, row)
			unread--
			if size += len(stored.value); size >= sampledBytes {
				break
			}
		}
	}
}

// checkEntries has an index filled anew that misses a row, because the build before has read that otherwise.
func (t *table) checkEntries(key string, row unsafe.Pointer) {
	for _, x := range t.indexes {
		if entry, _ := x.entry(key, row); t.lacksEntry(x, key, entry) {
			t.handleMissingEntry(x, key)
		}
	}
}

// adopt moves the map that a saved state has in the place of a table into that.
func (db *database) adopt(r *reader, id tableID) {
	t := id.writing()
	if !t.key.Comparable() {
		r.fail("no map has keys of the type %v; let a method Migrate take the field, and put its entries", t.key)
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
			db.must(faultf("both the saved map and the table `%s` have the key %s; give the table another name", t.name, showKey(key)))
		}
		t.row.value(t.insert(key).at).Set(saved.value.MapIndex(inMap))
		// Holding the rows would need the memory of the map twice more.
		t.commit()
		t.workingSet = workingSet{catalog: t.catalog}
	}
}
