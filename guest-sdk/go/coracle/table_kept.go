package coracle

// Detects changes to parts of rows that the state has kept from earlier commands. Such changes reach no row.

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"time"
	"unsafe"
)

// A keptPart is a pointer, a map or a slice of the machine that leads into a row. The SDK cannot observe writes, so
// each command ends by comparing the part with its earlier JSON.
type keptPart struct {
	reference
	table *table
	key   string
	saved []byte
}

// On a node, every command pays for the search and the comparison, so both are limited. Unit tests have no limits.
const maxSearchedReferences, maxWatchedBytes = 32, 512

var isWatchLimited = hosted

// keptPartOverhead is what comparing a part costs beside its JSON, in bytes.
const keptPartOverhead = 128

func (p keptPart) encode() []byte {
	k := keeper{plan: p.plan, root: unsafe.Pointer(&p.sliceHeader), first: p.plan.allocate(), isRow: true}
	return bytes.Join(k.write(hidden).chunks, nil)
}

// watchKeptParts panics if the command has changed a kept part, and records the parts that the state keeps now.
func (db *database) watchKeptParts() {
	if len(db.kept) == 0 && !slices.ContainsFunc(db.tables, func(t *table) bool { return len(t.held) > 0 }) {
		return
	}
	former := db.checkKeptParts()
	var old, added []keptPart
	search := referenceSearch{skip: db.warnIfUnsearched}
	search.visit = func(v reflect.Value, begin, end uintptr) (isPart bool) {
		if at := slices.IndexFunc(former, func(p keptPart) bool { return p.covers(begin, end) }); at >= 0 {
			old = append(old, former[at])
			return true
		}
		for _, t := range db.tables {
			if row := t.rowCovering(begin, end); row != nil {
				p := keptPart{reference: referenceOf(v), table: t, key: row.key}
				p.saved = p.encode()
				added = append(added, p)
				return true
			}
		}
		return false
	}
	if !isWatchLimited {
		search.seen = map[reference]bool{}
	}
	search.walk(reflect.ValueOf(state).Elem(), maxSearchedReferences)
	if len(added) > 0 {
		warnOnce("the state keeps a map, slice or pointer of a table row; later changes to it are not stored, " +
			"and are not detected after an upgrade or a restore, so keep the key or a clone instead")
	}
	room := maxWatchedBytes
	// Parts count all together or not at all, since the order of a map must not decide which are watched.
	db.kept = nil
	for _, parts := range [][]keptPart{old, added} {
		for _, p := range parts {
			room -= len(p.saved) + keptPartOverhead
		}
		if room >= 0 || !isWatchLimited {
			db.kept = append(db.kept, parts...)
		} else {
			warnOnce("the state keeps more maps, slices or pointers of table rows than the SDK can watch; " +
				"later changes to them are not stored in the table, so keep keys or clones instead")
		}
	}
}

func (db *database) warnIfUnsearched(t reflect.Type) {
	mayKeep, isKnown := db.keepingTypes[t]
	if !isKnown {
		mayKeep = db.mayKeepPart(planOf(t), map[*plan]bool{})
		db.keepingTypes[t] = mayKeep
	}
	if mayKeep {
		warnOnce("the state is too large to be searched for maps, slices or pointers of table rows; " +
			"later changes through such references are not stored; use a unit test to detect them")
	}
}

// mayKeepPart reports whether a type can hold a reference into a row.
func (db *database) mayKeepPart(p *plan, seen map[*plan]bool) bool {
	if p == nil || seen[p] {
		return false
	}
	seen[p] = true
	for _, t := range db.tables {
		for _, part := range t.traits.types {
			if p.isReference() && p.elem == part.elem && p.key == part.key || p.kind == kindPointer && p.elem == part {
				return true
			}
		}
	}
	return p.kind == kindInterface || db.mayKeepPart(p.elem, seen) ||
		slices.ContainsFunc(p.fields, func(f *field) bool { return db.mayKeepPart(f.plan, seen) })
}

// checkKeptParts returns the parts to keep watching. A part may change if its row is gone or has the same change.
func (db *database) checkKeptParts() (parts []keptPart) {
	for _, p := range db.kept {
		if now := p.encode(); !bytes.Equal(now, p.saved) {
			if !p.table.has(p.key) {
				continue
			}
			if row := p.table.find(p.key); row == nil || !row.isWritten || !bytes.Contains(row.saved, now) {
				panic(fmt.Sprintf("cannot change a %v that an earlier command read from the row %s of the table `%s`: "+
					"the change would not be stored; Get the row again, or keep a clone",
					p.plan.typ, showKey(p.key), p.table.name))
			}
			p.saved = now
		}
		parts = append(parts, p)
	}
	return parts
}

// rowCovering finds the held row that contains some memory. Values that the author has put into a row do not count.
func (t *table) rowCovering(begin, end uintptr) *heldRow {
	for _, row := range t.held {
		if row.at == nil {
			continue
		}
		if uintptr(row.at) <= begin && end <= uintptr(row.at)+t.row.size {
			return row
		}
		wasRead := slices.ContainsFunc(row.parts, func(part reference) bool { return part.covers(begin, end) })
		// The command may have moved the part out of the row.
		if wasRead && t.keeperOf(row.at).write(hidden).claims.touches(begin, end) {
			return row
		}
	}
	return nil
}

func (ref reference) covers(begin, end uintptr) bool { return ref.begin() <= begin && end <= ref.end() }

func referenceOf(v reflect.Value) reference {
	header := sliceHeader{first: v.UnsafePointer()}
	if v.Kind() == reflect.Slice {
		header.length = v.Len()
	}
	return referenceAt(planOf(v.Type()), unsafe.Pointer(&header))
}

// A referenceSearch finds the pointers, maps and slices of a value.
type referenceSearch struct {
	// visit gets a reference with its memory, and returns false if the search should follow the reference.
	visit func(v reflect.Value, begin, end uintptr) bool
	// skip gets the type of the values for which the budget is too small.
	skip func(reflect.Type)
	// seen ends cycles in a complete search, which ignores the budget. It is nil in a limited search.
	seen map[reference]bool
}

func (s *referenceSearch) enters(v reflect.Value, size uintptr) bool {
	if size == 0 || v.IsNil() {
		return false
	}
	if s.seen != nil {
		if s.seen[referenceOf(v)] {
			return false
		}
		s.seen[referenceOf(v)] = true
	}
	return !s.visit(v, v.Pointer(), v.Pointer()+size)
}

// fitsBudget reports whether the search continues with the elements of a pointer, an array, a slice or a map.
func (s *referenceSearch) fitsBudget(v reflect.Value, count, budget int) bool {
	if !mayRefer(v.Type().Elem()) {
		return false
	}
	if count >= budget && s.seen == nil {
		s.skip(v.Type().Elem())
		return false
	}
	return true
}

// walk divides the budget evenly among the items of a value, so that the result does not depend on their order.
func (s *referenceSearch) walk(v reflect.Value, budget int) {
	switch kind := v.Kind(); {
	case kind == reflect.Interface:
		s.walk(v.Elem(), budget)
	case kind == reflect.Pointer && s.enters(v, v.Type().Elem().Size()) && s.fitsBudget(v, 1, budget):
		s.walk(v.Elem(), budget-1)
	case kind == reflect.Struct:
		fields := referringFields(v.Type())
		for _, at := range fields {
			// Give each field a budget of at least 1, so that no field is skipped.
			s.walk(v.Field(at), max(budget/len(fields), 1))
		}
	case kind == reflect.Array, kind == reflect.Slice && s.enters(v, uintptr(v.Len())*v.Type().Elem().Size()):
		if s.fitsBudget(v, v.Len(), budget) {
			for at := range v.Len() {
				s.walk(v.Index(at), (budget-1)/v.Len())
			}
		}
	case kind == reflect.Map && s.enters(v, 1) && s.fitsBudget(v, v.Len(), budget):
		for entries := v.MapRange(); entries.Next(); {
			s.walk(entries.Value(), (budget-1)/v.Len())
		}
	}
}

func mayRefer(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Array:
		return mayRefer(t.Elem())
	case reflect.Struct:
		return len(referringFields(t)) > 0
	case reflect.Pointer:
		return t != reflect.TypeFor[*time.Location]()
	}
	return t.Kind() == reflect.Map || t.Kind() == reflect.Slice || t.Kind() == reflect.Interface
}

var knownReferringFields = map[reflect.Type][]int{}

// referringFields lists the fields of a struct that may have a pointer, a map or a slice.
func referringFields(t reflect.Type) []int {
	fields, isKnown := knownReferringFields[t]
	if !isKnown {
		for at := range t.NumField() {
			if mayRefer(t.Field(at).Type) {
				fields = append(fields, at)
			}
		}
		knownReferringFields[t] = fields
	}
	return fields
}
