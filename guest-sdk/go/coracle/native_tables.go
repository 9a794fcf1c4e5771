//go:build !wasm

package coracle

// Checks an upgrade, converts the rows and writes the catalog in unit tests, where no node does so.

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"
)

type catalogEntry struct {
	Key     []string                `json:"key"`
	Current uint32                  `json:"current"`
	Layouts map[uint32]layoutRecord `json:"layouts"`
	Indexes map[string]indexRecord  `json:"indexes"`
}

type layoutRecord struct {
	Version int             `json:"version"`
	Type    json.RawMessage `json:"type"`
	// Plugin identifies the machine that has validated the rows of an opaque type.
	Plugin string `json:"plugin,omitempty"`
}

type indexRecord struct {
	Unique   bool   `json:"unique"`
	Encoding string `json:"sdk"`
	State    string `json:"state"`
}

// A tableChange is the plan for one declared table.
type tableChange struct {
	*table
	old, next catalogEntry
	converts  bool
	rows      []convertedRow
}

// machineIdentity stands for a plugin's digest. Within a test program, each version of a machine has its own type.
func machineIdentity() string { return fmt.Sprintf("%p", served.owner) }

// prepare brings the store into the declared schema. The caller undoes the writes after an error. A conversion loads
// the state, and isUsed then tells the caller to start another instance.
func (db *database) prepare(i *instance, saved []byte) (isUsed bool, err error) {
	hostStore.SwitchTo(machineIdentity())
	layouts, entries := storedLayouts(), map[string]catalogEntry{}
	for stored := range allStored(catalogTable) {
		var entry catalogEntry
		if err := json.Unmarshal(stored.value, &entry); err != nil {
			return false, fmt.Errorf("the catalog of the table `%s` cannot be read: %w", stored.key, err)
		}
		entries[stored.key] = entry
	}
	err = db.transact(noAccess, func() error {
		db.dropOthers(layouts, entries)
		var changes []*tableChange
		for _, t := range db.tables {
			change := t.planChange(entries[t.name], layouts[t.name])
			changes, isUsed = append(changes, change), isUsed || change.converts
		}
		if isUsed {
			if err := db.convertAll(changes, i, saved); err != nil {
				return err
			}
		}
		for _, change := range changes {
			if change.converts {
				hostStore.Replace(change.name, change.replaceRows)
			}
			if !reflect.DeepEqual(change.old, change.next) {
				db.put(catalogTable, change.name, 0, appendAny(nil, change.next))
			}
		}
		return nil
	})
	return isUsed, err
}

// dropOthers removes undeclared tables. It refuses the upgrade if such a table has rows and no DropTable.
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
			db.must(faultf("the table `%s` has rows, and is not declared; "+
				"declare the table, or delete its rows by passing coracle.DropTable(%[1]q) to Serve", name))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		if !isDeclared(name) {
			db.remove(catalogTable, name)
		}
	}
}

// planChange refuses incompatible rows. used lists the layouts that rows have.
func (t *table) planChange(old catalogEntry, used []uint32) *tableChange {
	own := layoutRecord{Version: t.version, Type: appendAny(nil, t.rowType())}
	if own.shape()["x-opaque"] == true {
		own.Plugin = machineIdentity()
	}
	for _, number := range used {
		t.db.must(t.checkLayout(old, number, own))
	}
	next := catalogEntry{Key: t.keys.kinds(), Current: old.Current, Indexes: map[string]indexRecord{}}
	if !old.Layouts[old.Current].equals(own) {
		next.Current = slices.Max(append(used, old.Current)) + 1
	}
	next.Layouts = map[uint32]layoutRecord{next.Current: own}
	for _, x := range t.indexes {
		next.Indexes[x.name] = indexRecord{x.unique, x.encoding(), indexReady}
	}
	converts := len(used) > 0 && !reflect.DeepEqual(old, next)
	return &tableChange{table: t, old: old, next: next, converts: converts}
}

func (t *table) checkLayout(old catalogEntry, number uint32, own layoutRecord) *fault {
	formerKeys, _ := t.keys.former()
	switch former, isKnown := old.Layouts[number]; {
	case !isKnown:
		return faultf("the table `%s` has rows that the catalog does not describe; "+
			"give this table another name", t.name)
	case !slices.Equal(old.Key, t.keys.kinds()) && !slices.Equal(old.Key, formerKeys.kinds()):
		return faultf("the keys of the table `%s` have the parts %v, not %v; "+
			"keep the key type, and copy the rows into a new table",
			t.name, old.Key, t.keys.kinds())
	case former.Version > t.version:
		return faultf("the table `%s` has rows of version %d, but this build declares version %d; use a later build",
			t.name, former.Version, t.version)
	case former.Version < t.version && !t.migrates():
		return faultf("the table `%s` has rows of version %d; give %s a method Migrate",
			t.name, former.Version, t.row.name)
	case former.Version == t.version:
		if failure := checkFits(former.shape(), own.shape()); failure != nil {
			return faultf("the rows of the table `%s` have an incompatible type: %v; "+
				"give the table the tag `version:\"%d\"`, and give %s a method Migrate",
				t.name, failure, t.version+1, t.row.name)
		}
	}
	return nil
}

// convertAll loads the state, which migrations may read, and converts the rows without changing the store.
func (db *database) convertAll(changes []*tableChange, i *instance, saved []byte) error {
	undo := hostStore.Savepoint()
	for _, c := range changes {
		interim := c.next
		if c.converts {
			interim.Layouts, interim.Indexes = maps.Clone(c.old.Layouts), maps.Clone(c.next.Indexes)
			maps.DeleteFunc(interim.Indexes, func(name string, index indexRecord) bool {
				return c.old.Current != c.next.Current || c.old.Indexes[name] != index
			})
			maps.Copy(interim.Layouts, c.next.Layouts)
		}
		db.put(catalogTable, c.name, 0, appendAny(nil, interim))
	}
	if err := db.open(func() error { return i.load(saved) }); err != nil {
		return err
	}
	undo()
	before, err := i.save()
	if err != nil {
		return err
	}
	migrates := false
	for _, c := range changes {
		if c.converts {
			c.convertRows()
			migrates = migrates || c.old.Layouts[c.old.Current].Version < c.version
		}
	}
	after, err := i.save()
	if err == nil && migrates && !bytes.Equal(before, after) {
		return errors.New("the Migrate of a row changes the machine's state, and that change would be lost; " +
			"change the state in a command")
	}
	return err
}

func (c *tableChange) convertRows() {
	var flags byte
	if !slices.Equal(c.old.Key, c.next.Key) {
		flags = hasFormerKey
	}
	for stored := range allStored(c.name) {
		row, failure := c.convert(conversion{flags, c.old.Layouts[stored.layout].Version, stored.key, stored.value})
		c.mustBeReadable(stored.key, failure)
		c.checkSize(row.key, row.value)
		c.rows = append(c.rows, row)
	}
}

func (c *tableChange) replaceRows() {
	c.db.clear(c.name)
	for name := range c.old.Indexes {
		c.db.clear(c.name + "." + name)
	}
	for _, row := range c.rows {
		c.db.put(c.name, row.key, c.next.Current, row.value)
		for at, x := range c.indexes {
			c.db.put(x.table, row.entries[at], 0, nil)
			if values, _, isClaim := x.split(row.entries[at]); isClaim {
				c.db.must(uniqueValue{x, values}.check())
			}
		}
	}
}

func allStored(table string) iter.Seq[storedRow] {
	return func(yield func(storedRow) bool) {
		var rows []storedRow
		for span, more := keysWith(""), true; more; {
			rows, more = span.page(table, maxPageRows)
			for _, stored := range rows {
				if span.pass(stored.key); !yield(stored) {
					return
				}
			}
		}
	}
}

// storedLayouts maps each non-empty table to the layout numbers of its rows.
func storedLayouts() map[string][]uint32 {
	found := map[string][]uint32{}
	for list := packed(hostStore.Tables()); len(list) > 0; {
		name := string(list.sized())
		for range list.number() {
			found[name] = append(found[name], list.number())
			list.take(8)
		}
	}
	return found
}

// isMachineGlobal is false in a unit test, where no command runs during an upgrade.
func isMachineGlobal() bool { return false }
