package coracle

// Decodes the results of the host's `store` interface. See docs/reference/contract-tables.md.

import (
	"encoding/binary"
)

// The limits of the host.
const (
	maxTableNameBytes = 128
	maxKeyBytes       = 1 << 10
	maxRowBytes       = 1 << 20
	maxScanBytes      = 1 << 20
	maxTables         = 256
)

// A storedRow is an encoded row as the host stores it.
type storedRow struct {
	key    string
	layout uint32
	value  []byte
}

// packed is the unread remainder of a binary result from the host.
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

// A keySpan is the key range [start, end) with a scan direction.
type keySpan struct {
	start, end string
	reverse    bool
}

func keysWith(prefix string) keySpan { return keySpan{start: prefix, end: prefix + beyondParts} }

func (s *keySpan) has(key string) bool { return s.start <= key && key < s.end }

// pass shrinks the span to the keys that follow key in the scan direction.
func (s *keySpan) pass(key string) {
	if s.reverse {
		s.end = key
	} else {
		s.start = key + "\x00"
	}
}

// page fetches the first rows, and reports whether more may follow.
func (s *keySpan) page(table string, maximum int) (rows []storedRow, more bool) {
	if s.start >= s.end {
		return nil, false
	}
	return unpackPage(hostStore.Scan(table, s.start, s.end, s.reverse, uint32(maximum)), maximum)
}

// indexPage is like page for an index. Each entry has the value of its row, which is empty if the host lacks the row.
func (s *keySpan) indexPage(table string, x *tableIndex, maximum int) (rows []storedRow, more bool) {
	if s.start >= s.end {
		return nil, false
	}
	list := hostStore.ScanIndex(table, x.table, uint32(len(x.fields)), s.start, s.end, s.reverse, uint32(maximum))
	return unpackPage(list, maximum)
}

// unpackPage returns keys and values that share memory with the list.
func unpackPage(list packed, maximum int) (rows []storedRow, more bool) {
	const headerBytes = 12
	rows, more = make([]storedRow, 0, min(maximum, len(list)/headerBytes)), len(list) >= maxScanBytes
	for len(list) > 0 {
		rows = append(rows, storedRow{view(list.sized()), list.number(), list.sized()})
	}
	return rows, more || len(rows) == maximum
}
