package coracle

// Controls access to tables during a call, and stores the changes when the call ends.

import (
	"fmt"
	"reflect"
)

// A tableID is the 1-based position of a table in its database. A pointer would make the SDK's own data part of the
// state.
type tableID int

// access is what the running code may do to tables.
type access uint8

const (
	noAccess access = iota
	readAccess
	writeAccess
)

// A database contains the tables of a machine.
type database struct {
	tables  []*table
	dropped []string
	// names counts tables and indexes.
	names int

	access access
	// refusal is the error passed to must. It refuses the call even if the machine recovers from the panic.
	refusal *fault
	// hasMigrated is true once this instance has migrated a row for the host.
	hasMigrated bool
	// kept are the parts of rows that the machine has kept from earlier commands.
	kept []keptPart
	// keepingTypes caches the results of mayKeepPart.
	keepingTypes map[reflect.Type]bool
}

func (id tableID) forReading() *table {
	if id == 0 {
		panic("this table is not registered; it must be a field of the machine, and must not be reassigned")
	}
	if !served.hasTables() || databaseOf(served).access == noAccess {
		panic("a table works only in the methods of its machine, not in main or a row's Migrate method; " +
			"add initial rows in OnStart")
	}
	return databaseOf(served).tables[id-1]
}

func (id tableID) forWriting() *table {
	t := id.forReading()
	t.mustBeWritable()
	return t
}

func (t *table) mustBeWritable() {
	if t.db.access != writeAccess {
		panic(fmt.Sprintf("a query cannot change the table `%s` or its rows; declare the method with coracle.Command",
			t.name))
	}
}

// must refuses the call if its argument is not nil. It panics, so that table methods need not return errors.
func (db *database) must(failure *fault) {
	if failure != nil {
		db.refusal = failure
		panic(failure)
	}
}

func (db *database) call(m *Method, list []byte) ([]byte, error) {
	allowed, answered := writeAccess, list
	if m.kind == queryMethod {
		allowed = readAccess
	}
	err := db.transact(allowed, func() (err error) {
		answered, err = m.call(list)
		return err
	})
	if err != nil {
		return list, err
	}
	return answered, nil
}

// transact calls run with access to the tables, stores the changed rows on success, and then releases all rows.
func (db *database) transact(allowed access, run func() error) (err error) {
	db.access, db.refusal = allowed, nil
	defer func() {
		db.access = noAccess
		for _, t := range db.tables {
			t.reset()
		}
		if db.refusal != nil {
			_ = recover()
			err = db.refusal
		}
	}()
	if err := run(); err != nil {
		return err
	}
	for at, t := range db.tables {
		if *t.field != tableID(at+1) {
			panic(fmt.Sprintf("the table `%s` was replaced by an assignment, which changes no row; "+
				"use Clear and Set", t.name))
		}
		t.commit()
	}
	if allowed == writeAccess {
		db.watchKeptParts()
	}
	return nil
}

func (db *database) put(table, key string, layout uint32, value []byte) {
	hostStore.Put(table, key, layout, value)
}

func (db *database) remove(table, key string) bool {
	return hostStore.Remove(table, key)
}

func (db *database) clear(table string) {
	hostStore.Clear(table)
}
