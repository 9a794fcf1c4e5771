package coracle

// How the answers of the interface `store` are read. docs/contract-tables.md has its rules.

import (
	"encoding/binary"
	"iter"
)

// The limits of the host.
const (
	maxTableNameBytes = 128
	maxKeyBytes       = 1 << 10
	maxRowBytes       = 1 << 20
	maxScanBytes      = 1 << 20
	maxTables         = 256
	maxLayouts        = 64
)

// A storedRow is a row as the host has it.
type storedRow struct {
	key    string
	layout uint32
	value  []byte
}

// packed is what is left of an answer.
type packed []byte

func (p *packed) take(size uint32) (taken []byte) {
	taken, *p = (*p)[:size:size], (*p)[size:]
	return taken
}

func (p *packed) number() uint32 { return binary.LittleEndian.Uint32(p.take(4)) }

func (p *packed) sized() []byte { return p.take(p.number()) }

func getStored(table, key string) (storedRow, bool) {
	list := packed(hostStore.Get(table, key))
	if len(list) == 0 {
		return storedRow{}, false
	}
	layout := list.number()
	return storedRow{key, layout, list}, true
}

// A keySpan is the keys from start to below end, in a direction.
type keySpan struct {
	start, end string
	reverse    bool
}

func keysWith(prefix string) keySpan { return keySpan{start: prefix, end: prefix + beyondParts} }

func (s *keySpan) has(key string) bool { return s.start <= key && key < s.end }

// pass leaves only what comes after a key.
func (s *keySpan) pass(key string) {
	if s.reverse {
		s.end = key
	} else {
		s.start = key + "\x00"
	}
}

// page fetches the first rows, and tells whether more may follow.
func (s *keySpan) page(table string, most int) (rows []storedRow, more bool) {
	if s.start >= s.end {
		return nil, false
	}
	list := packed(hostStore.Scan(table, s.start, s.end, s.reverse, uint32(most)))
	more = len(list) >= maxScanBytes
	for len(list) > 0 {
		rows = append(rows, storedRow{string(list.sized()), list.number(), list.sized()})
	}
	return rows, more || len(rows) == most
}

// firstStored yields the rows at one end of a table, however many pages they take.
func firstStored(table string, most int, reverse bool) iter.Seq[storedRow] {
	return func(yield func(storedRow) bool) {
		span := keySpan{end: beyondParts, reverse: reverse}
		var rows []storedRow
		for left, more := most, true; left > 0 && more; left -= len(rows) {
			rows, more = span.page(table, left)
			for _, stored := range rows {
				if span.pass(stored.key); !yield(stored) {
					return
				}
			}
		}
	}
}

// storedLayouts returns the tables that have rows, with the layouts of those.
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
