package coracle

// Converts stored rows for the host during an upgrade. docs/reference/contract-tables.md has the format.

import (
	"bytes"
	"encoding/binary"
	"io"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"unsafe"
	"weak"
)

const convertMethod = "coracle_convert"

// stateTable stands for the machine's state. After a read of it, the host converts rows again if the state changes.
const stateTable = ".state"

// The flags of a conversion.
const (
	dropUnknownFields byte = 1 << iota
	hasFormerKey
)

// A conversion is a stored row with the author's version of its layout.
type conversion struct {
	flags   byte
	version int
	key     string
	value   []byte
}

type convertedRow struct {
	key     string
	value   []byte
	entries []string
}

func parseConversion(request packed) (table string, c conversion, isValid bool) {
	if len(request) < 5 {
		return "", c, false
	}
	c.flags, c.version = request.take(1)[0], int(request.number())
	var parts [3][]byte
	for at := range parts {
		if len(request) < 4 || int(binary.LittleEndian.Uint32(request)) > len(request)-4 {
			return "", c, false
		}
		parts[at] = request.sized()
	}
	c.key, c.value = string(parts[1]), parts[2]
	return string(parts[0]), c, len(request) == 0
}

// hiddenInputs returns what a row's Migrate method counts as reading, because Go cannot intercept the read of a
// variable. Code that runs during a restore may have copied any part of the state to a package-level variable.
func hiddenInputs(table string) []string {
	_, hasOwnForm := state.(interface{ Restore(io.Reader) error })
	switch {
	case served.hasTakenField:
		// A change to that field need not show in the new state. The host converts a table that reads itself at the end
		// of the upgrade, from the final state.
		return []string{table}
	case served.hasRunMigrate || hasOwnForm || served.hasOtherReferences || isMachineGlobal():
		return []string{stateTable}
	}
	return nil
}

// findOtherReferences asks the garbage collector whether anything but the SDK refers to the machine, if rows are about
// to be migrated. The SDK moves its own references to a copy, and returns to the original if that survives a
// collection. Otherwise the copy becomes the machine, which no code can notice. Call it before the state is loaded.
func (db *database) findOtherReferences(k *keeper) {
	if !slices.ContainsFunc(db.tables, (*table).hasEarlierVersion) {
		return
	}
	// A machine outside the heap is never collected, so it needs no weak pointer.
	if served.hasOtherReferences = isMachineGlobal(); served.hasOtherReferences {
		return
	}
	original := weak.Make((*byte)(k.root))
	db.moveMachine(k, k.plan.clone(k.root))
	runtime.GC()
	if root := original.Value(); root != nil {
		served.hasOtherReferences = true
		db.moveMachine(k, unsafe.Pointer(root))
	}
}

func (t *table) hasEarlierVersion() bool {
	for _, version := range t.versions {
		if version < t.version {
			return true
		}
	}
	return false
}

// A boundMethod is the closure that the compiler creates for a method value with a pointer receiver.
type boundMethod struct {
	code     uintptr
	receiver unsafe.Pointer
}

// moveMachine redirects all of the SDK's references to the machine.
func (db *database) moveMachine(k *keeper, root unsafe.Pointer) {
	for _, m := range served.methods {
		if !strings.HasSuffix(runtime.FuncForPC(m.function.Pointer()).Name(), "-fm") {
			continue
		}
		variable := reflect.New(m.function.Type())
		variable.Elem().Set(m.function)
		// The author may hold the same closure, which must then keep the original alive.
		if bound := (**boundMethod)(variable.UnsafePointer()); (*bound).receiver == k.root {
			*bound, m.function = &boundMethod{(*bound).code, root}, variable.Elem()
		}
	}
	for _, t := range db.tables {
		t.field = (*tableID)(unsafe.Add(root, uintptr(unsafe.Pointer(t.field))-uintptr(k.root)))
	}
	state, k.root = reflect.NewAt(k.plan.typ, root).Interface(), root
}

// convert appends the result of a conversion, or the reason for its failure.
func (db *database) convert(list, request []byte) (_ []byte, status byte) {
	name, c, isValid := parseConversion(request)
	at := slices.IndexFunc(db.tables, func(t *table) bool { return t.name == name })
	if !isValid || at < 0 {
		return append(list, convertMethod+": the request is malformed, or names an unknown table"...), statusBadCall
	}
	if c.version < db.tables[at].version && !db.hasMigrated {
		db.hasMigrated = true
		for _, input := range hiddenInputs(name) {
			hostStore.Count(input)
		}
	}
	row, failure := db.tables[at].convert(c)
	if failure != nil {
		return append(list, failure.Error()...), statusRefused
	}
	list = appendSized(appendSized(list, row.key), view(row.value))
	for _, entry := range row.entries {
		list = appendSized(list, entry)
	}
	return list, statusOK
}

func (t *table) convert(c conversion) (row convertedRow, failure *fault) {
	if t.reordered != nil {
		return row, t.reordered
	}
	storedKeys, key := t.keys, reflect.New(t.key).Elem()
	if c.flags&hasFormerKey != 0 {
		storedKeys, _ = storedKeys.former()
	}
	if failure = t.readKey(storedKeys, c.key, key); failure != nil {
		return row, failure
	}
	k, failure := t.readRow(c.value, c.version, c.flags, mapOrders{})
	if failure != nil {
		return row, failure
	}
	converted := t.keeperOf(k.root)
	converted.orders = k.orders
	chunks, err := converted.save()
	if err != nil {
		return row, faultf("the converted row cannot be saved: %v", err)
	}
	row = convertedRow{t.keys.encode(key), bytes.Join(chunks, nil), make([]string, len(t.indexes))}
	if t.traits.hasCustomReader {
		k, failure = t.readRow(row.value, t.version, 0, nil)
	}
	for at := 0; at < len(t.indexes) && failure == nil; at++ {
		row.entries[at], failure = t.indexes[at].entry(row.key, k.root)
	}
	return row, failure
}
