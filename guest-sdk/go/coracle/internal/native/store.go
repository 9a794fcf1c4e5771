package native

// Implements the host's `store` interface in memory, following docs/reference/contract-tables.md.

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const (
	maxNameBytes  = 128
	maxKeyBytes   = 1 << 10
	maxValueBytes = 1 << 20
	maxScanBytes  = 1 << 20
	maxTables     = 256
)

type row struct {
	key, value string
	version    uint32
}

// A Store holds sorted tables and returns results in the host's formats. It panics where the host would trap.
type Store struct {
	// Reads and Writes count the calls since Begin.
	Reads, Writes int

	tables   map[string][]row
	mayWrite bool
	undos    []func()

	machine, previousMachine string
	retained                 map[string]*retainedTable
}

// NewStore returns an empty store.
func NewStore() *Store {
	return &Store{tables: map[string][]row{}, retained: map[string]*retainedTable{}}
}

// Begin starts a call of the machine.
func (s *Store) Begin(mayWrite bool) { s.Reads, s.Writes, s.mayWrite, s.undos = 0, 0, mayWrite, nil }

// Undo reverts all writes since Begin.
func (s *Store) Undo() { s.undoTo(0) }

// Savepoint returns a function that reverts all later writes.
func (s *Store) Savepoint() (undo func()) {
	count := len(s.undos)
	return func() { s.undoTo(count) }
}

func (s *Store) undoTo(count int) {
	for _, undo := range slices.Backward(s.undos[count:]) {
		undo()
	}
	s.undos = s.undos[:count]
}

// Abandon prepares the store for a machine without tables. It returns an error if any table has rows.
func (s *Store) Abandon() error {
	for _, table := range slices.Sorted(maps.Keys(s.tables)) {
		if !strings.HasPrefix(table, ".") {
			return fmt.Errorf("the table `%s` has rows, and the machine has no tables; "+
				"declare the table, or delete its rows with coracle.DropTable(%[1]q)", table)
		}
		s.Clear(table)
	}
	return nil
}

// find returns the index range of the row with a key, or an empty range at the insertion point.
func (s *Store) find(table, key string) (from, to int) {
	at, found := slices.BinarySearchFunc(s.tables[table], key, func(r row, key string) int {
		return strings.Compare(r.key, key)
	})
	if found {
		return at, at + 1
	}
	return at, at
}

func (s *Store) write(table string, from, to int, rows ...row) {
	if s.Writes++; !s.mayWrite {
		panic("a query has written to the table " + table)
	}
	s.setRetained(table, nil)
	replace := func(to int, rows []row) {
		if s.tables[table] = slices.Replace(s.tables[table], from, to, rows...); len(s.tables[table]) == 0 {
			delete(s.tables, table)
		}
	}
	before := slices.Clone(s.tables[table][from:to])
	s.undos = append(s.undos, func() { replace(from+len(rows), before) })
	replace(to, rows)
}

// Get returns a row's version followed by its value, or nil if the row does not exist.
func (s *Store) Get(table, key string) []byte {
	s.Reads++
	if from, to := s.find(table, key); from < to {
		found := s.tables[table][from]
		return append(binary.LittleEndian.AppendUint32(nil, found.version), found.value...)
	}
	return nil
}

// Put adds or replaces a row.
func (s *Store) Put(table, key string, version uint32, value []byte) {
	if len(table) > maxNameBytes || len(key) > maxKeyBytes || len(value) > maxValueBytes ||
		s.tables[table] == nil && len(s.tables) == maxTables {
		panic("a write to the table " + table + " exceeds the limits of the store")
	}
	from, to := s.find(table, key)
	s.write(table, from, to, row{key, string(value), version})
}

// Remove deletes a row, and tells whether there was one.
func (s *Store) Remove(table, key string) bool {
	from, to := s.find(table, key)
	s.write(table, from, to)
	return from < to
}

// Clear deletes all rows.
func (s *Store) Clear(table string) { s.write(table, 0, len(s.tables[table])) }

// Count returns the number of rows.
func (s *Store) Count(table string) uint64 {
	s.Reads++
	return uint64(len(s.tables[table]))
}

// Scan returns the rows with keys in [start, end).
func (s *Store) Scan(table, start, end string, reverse bool, most uint32) (list []byte) {
	return s.scan(table, start, end, reverse, most, func(r row) row { return r })
}

// ScanIndex returns the index entries in [start, end), each with the version and value of its row.
func (s *Store) ScanIndex(table, index string, fields uint32, start, end string, reverse bool, most uint32) []byte {
	return s.scan(index, start, end, reverse, most, func(entry row) row {
		if from, to := s.find(table, skipParts(entry.key, fields)); from < to {
			return s.tables[table][from]
		}
		return row{}
	})
}

func skipParts(key string, count uint32) string {
	const firstIntegerTag, firstTextTag, integerBytes = 4, 6, 9
	for range count {
		switch {
		case key[0] >= firstTextTag:
			_, key, _ = strings.Cut(key, "\x00\x01")
		case key[0] >= firstIntegerTag:
			key = key[integerBytes:]
		default:
			key = key[1:]
		}
	}
	return key
}

func (s *Store) scan(table, start, end string, reverse bool, most uint32, resolve func(row) row) (list []byte) {
	s.Reads++
	from, _ := s.find(table, start)
	to := len(s.tables[table])
	if end != "" {
		to, _ = s.find(table, end)
	}
	for n := 0; n < to-from && uint32(n) < most && len(list) < maxScanBytes; n++ {
		next := s.tables[table][from+n]
		if reverse {
			next = s.tables[table][to-1-n]
		}
		found := resolve(next)
		list = appendSized(binary.LittleEndian.AppendUint32(appendSized(list, next.key), found.version), found.value)
	}
	return list
}

// Tables lists the non-empty tables, with the number of rows of each version.
func (s *Store) Tables() (list []byte) {
	s.Reads++
	for _, table := range slices.Sorted(maps.Keys(s.tables)) {
		counts := map[uint32]uint64{}
		for _, r := range s.tables[table] {
			counts[r.version]++
		}
		list = binary.LittleEndian.AppendUint32(appendSized(list, table), uint32(len(counts)))
		for _, version := range slices.Sorted(maps.Keys(counts)) {
			list = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(list, version), counts[version])
		}
	}
	return list
}

func appendSized(list []byte, text string) []byte {
	return append(binary.LittleEndian.AppendUint32(list, uint32(len(text))), text...)
}
