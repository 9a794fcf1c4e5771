package coracle

// Scans ranges of tables and indexes.

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
	"unsafe"
)

// The page size doubles after each fetch, which keeps both short and long scans cheap.
const firstPageRows, maxPageRows = 16, 1024

// The first page of an index is smaller, because the host looks up each of its rows.
const firstIndexPageRows = 4

// A loop with a limit up to maxExpectedRows will probably reach that limit, and gets one page.
const maxExpectedRows = 128

// A selection is the non-generic implementation of Range.
type selection struct {
	id tableID
	// index is nil for the order of the keys.
	index                      *tableIndex
	prefix, from, below, after []any
	reverse                    bool
	limit                      int
}

// bound encodes the prefix followed by values. It panics on a wrong type, which would otherwise silently match nothing.
func (s *selection) bound(t *table, values []any) string {
	isWholeKey := len(values) == 1 && (reflect.TypeOf(values[0]) == t.key || !t.keys.isTuple)
	if s.index != nil || !isWholeKey {
		values = slices.Concat(s.prefix, values)
	}
	list := make([]byte, 0, usualKeyBytes)
	for at := 0; s.index != nil && at < len(s.index.fields) && len(values) > 0; at, values = at+1, values[1:] {
		if text, isText := values[0].(string); isText && at >= len(s.prefix) {
			s.index.checkTextBound(s.index.fields[at], text)
		}
		list = append(list, s.index.partFor(at, values[0])...)
	}
	parts := t.keys.parts
	fits := func(v reflect.Value) bool { return len(parts) > 0 && v.IsValid() && parts[0].accepts(v.Type()) }
	for _, value := range values {
		fields := []reflect.Value{reflect.ValueOf(value)}
		if !fits(fields[0]) {
			fields = partsOf(fields[0])
		}
		for _, field := range fields {
			if !fits(field) {
				panic(fmt.Sprintf("invalid bound for the table `%s`: got a %T, but its keys have the type %v",
					t.name, value, t.key))
			}
			list, parts = parts[0].append(list, field), parts[1:]
		}
	}
	return view(list)
}

// checkOrder warns if a bound of an index scan has a type whose text has another order than its values.
// Pagination works in either order, so this is not an error.
func (s *selection) checkOrder(bound []any) {
	for at, value := range bound {
		if s.index == nil || len(s.prefix)+at >= len(s.index.fields) || value == nil {
			continue
		}
		// Comparing names keeps these packages out of plugins that do not use them.
		switch strings.TrimPrefix(reflect.TypeOf(value).String(), "*") {
		case "big.Rat", "net.IP", "netip.Addr":
			warnOnce(fmt.Sprintf("an index compares a %T as text, in which 10 sorts before 9; "+
				"index an integer, a decimal or a []byte instead", value))
		}
	}
}

// checkTextBound panics if a text has no place in the order of a field's dates, times, decimals or enum values.
func (x *tableIndex) checkTextBound(f indexedField, text string) {
	switch p := f.base; {
	case f.order == byUnderlyingValue && f.underlyingPart(appendQuoted(nil, text)) != nil:
		return
	case f.order == byDecimal && (text == "" || sortableDecimal(text) != ""):
		return
	case f.order == byDecimal && text >= ":" && formatOf(p) != "decimal":
		// A custom type may also write a word such as "unlimited", which sorts after all numbers.
		return
	case f.order == byDecimal, f.order == byUnderlyingValue && isInteger(p):
		panic(fmt.Sprintf("the index `%s` does not accept the bound %.80q for `%s`; pass a %s",
			x.table, text, f.name, p.name))
	case p.typ.Kind() != reflect.Struct || isStartOfTime(text):
		return
	case f.order != byJSON:
		if _, failure := new(reader).parseTime(text); failure == nil {
			return
		}
	case isStartOfTime(text[:min(len(text), len(time.DateOnly))]) || !readsOnlyDates(p):
		return
	}
	panic(fmt.Sprintf("the index `%s` does not accept the bound %.80q for `%s`; pass a %s, or a string such as 2026-01-31",
		x.table, text, f.name, f.plan.name))
}

// readsOnlyDates is false for a wrapper around a string, which also reads and writes dates.
func readsOnlyDates(p *plan) bool {
	return isDate(p) && readCommand(p, p.allocate(), []byte(`"2031-99-99"`)) != nil
}

// isStartOfTime accepts a text such as "2026-01", which may end in characters that sort after every time, such as "~".
func isStartOfTime(text string) bool {
	pattern := strings.Map(func(char rune) rune {
		if '0' <= char && char <= '9' {
			return '0'
		}
		return char
	}, strings.TrimRightFunc(text, func(char rune) bool { return char >= 'z' }))
	return strings.HasPrefix("0000-00-00T00:00:00.000000000", pattern)
}

// asFieldValue converts a value that means the same as a value of an indexed field, but has another text.
func asFieldValue(field *plan, value any) any {
	switch given := value.(type) {
	case string:
		if isUUID(field) {
			if id := newVariable(field.typ); readCommand(field, id.at, appendAny(nil, given)) == nil {
				return id.value.Interface()
			}
		}
	case time.Time:
		// The text of any later time of day already sorts between its date and the next.
		if given.Format("15:04:05.999999999") == "00:00:00" && isDate(field) {
			return given.Format(time.DateOnly)
		}
	}
	return value
}

// partFor encodes a search value for the index field at a position.
func (x *tableIndex) partFor(at int, value any) []byte {
	if value == nil {
		return []byte{nullPart}
	}
	f := x.fields[at]
	if text, isText := value.(string); isText && f.base.kind == kindString && f.order == byJSON && f.kind == "string" {
		return appendTextPart(make([]byte, 0, usualKeyBytes), stringPart, text)
	}
	value = asFieldValue(f.base, value)
	given := newVariable(reflect.TypeOf(value))
	given.value.Set(reflect.ValueOf(value))
	part := f.appendPart(nil, given.plan, given.at)
	if read, _ := cutPart(view(part)); part == nil || read != nil && !f.accepts(partKind(reflect.TypeOf(read))) {
		panic(fmt.Sprintf("the index `%s` does not accept a %T for `%s`; pass a %s", x.table, value, f.name, f.plan.name))
	}
	return part
}

// prefixEnd returns an upper bound for the keys that start with these bytes. No key starts with 0xff.
func prefixEnd(prefix string) string {
	end := []byte(prefix)
	for end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	end[len(end)-1]++
	return string(end)
}

func (s *selection) span(t *table) keySpan {
	span := keysWith(s.bound(t, nil))
	if s.index == nil && span.start != "" && t.keys.hasTextPrefix() {
		span.start = strings.TrimSuffix(span.start, endOfText)
		span.end = prefixEnd(span.start)
	}
	if len(s.from) > 0 {
		s.checkOrder(s.from)
		span.start = max(span.start, s.bound(t, s.from))
	}
	if len(s.below) > 0 {
		s.checkOrder(s.below)
		span.end = min(span.end, s.bound(t, s.below))
	}
	if span.reverse = s.reverse; len(s.after) > 0 && s.reverse {
		span.end = min(span.end, s.bound(t, s.after))
	} else if len(s.after) > 0 {
		span.start = max(span.start, s.bound(t, s.after)+beyondParts)
	}
	return span
}

// page sends the call's relevant changes to the host, and then fetches the next rows or index entries.
func (s *selection) page(t *table, span keySpan, maximum int) ([]storedRow, bool) {
	if s.index == nil {
		t.saveAdded()
		return span.page(t.name, maximum)
	}
	if !s.index.isReady {
		t.db.must(faultf("the index `%s` is still filling; read the index in OnStart, not in Migrate", s.index.table))
	}
	if t.db.access == writeAccess {
		t.reindexAll(true)
	}
	return span.indexPage(t.name, s.index, maximum)
}

func (s *selection) firstPageRows() int {
	switch {
	case s.limit <= maxExpectedRows:
		return s.limit
	case s.index != nil:
		return firstIndexPageRows
	}
	return firstPageRows
}

// copyRows decodes rows for a query without tracking changes. grow allocates count adjacent rows and returns the first.
func (s *selection) copyRows(t *table, grow func(count int) unsafe.Pointer) {
	span := s.span(t)
	for left, more := s.limit, true; left > 0 && more; {
		var page []storedRow
		if page, more = s.page(t, span, min(left, maxPageRows)); len(page) == 0 {
			return
		}
		span.pass(page[len(page)-1].key)
		page = slices.DeleteFunc(page, func(stored storedRow) bool { return len(stored.value) == 0 })
		first := grow(len(page))
		for n := range page {
			s.copyRow(t, &page[n], t.row.item(first, n))
		}
		left -= len(page)
	}
}

func (s *selection) copyRow(t *table, stored *storedRow, into unsafe.Pointer) {
	_, failure := t.readInto(into, stored)
	if failure == nil && !t.traits.hasCustomReader {
		return
	}
	if s.index == nil {
		t.mustBeReadable(stored.key, failure)
		return
	}
	_, key, _ := s.index.split(stored.key)
	t.mustBeReadable(key, failure)
	if entry, _ := s.index.entry(key, into); entry != stored.key {
		t.db.must(t.wrongEntry(s.index, key))
	}
}

func (s *selection) each(t *table, yield func(*heldRow) bool) {
	span, clears := s.span(t), t.clears
	// Without this set, a loop that moves its rows forward in the index would never end.
	yielded := map[string]bool{}
	var page []storedRow
	left, size, more := s.limit, s.firstPageRows(), true
	for left > 0 && t.clears == clears && (more || len(page) > 0) {
		if len(page) == 0 {
			page, more = s.page(t, span, min(size, left))
			size = min(2*size, maxPageRows)
			continue
		}
		next := page[0]
		// The state may keep the key, which must not keep a whole page in memory.
		page, next.key = page[1:], strings.Clone(next.key)
		span.pass(next.key)
		var row *heldRow
		if s.index == nil {
			row = t.holdStored(next)
		} else {
			_, key, _ := s.index.split(next.key)
			if len(next.value) == 0 {
				row = t.fetch(key)
			} else {
				row = t.holdStored(storedRow{key, next.layout, next.value})
			}
			if yielded[key] {
				continue
			}
			if entry, _ := s.index.entry(key, row.at); entry != next.key {
				if row.at != nil && row.entries[s.index.position] != next.key && s.index.has(next.key) {
					// The call has not moved the row, so the row decodes differently than when it was indexed.
					t.db.must(t.wrongEntry(s.index, key))
				}
				// The fetched page does not contain the row's new position, so fetch again.
				if row.at != nil && span.has(entry) {
					page, more, size = nil, true, firstIndexPageRows
				}
				continue
			}
			yielded[key] = true
		}
		if row.at != nil {
			if left--; !yield(row) {
				return
			}
		}
	}
}
