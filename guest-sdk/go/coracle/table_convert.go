package coracle

// Converts stored rows for the host during an upgrade. docs/reference/contract-tables.md has the format.

import (
	"bytes"
	"encoding/binary"
	"io"
	"reflect"
	"slices"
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
	case served.hasRunMigrate || hasOwnForm || isMachineGlobal():
		return []string{stateTable}
	}
	return nil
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
