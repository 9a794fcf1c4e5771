package coracle

// Describes the tables to the host, which decides from the description whether an upgrade converts the rows.

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

const sdkName = "go"

// optionalMark marks a field that a stored row may omit. A field that merely has a default is always written.
const optionalMark = "x-optional"

func (db *database) describe() record {
	var declared []record
	for _, t := range db.tables {
		var indexes []record
		for _, x := range t.indexes {
			indexes = append(indexes, record{"name": x.name, "unique": x.unique, "encoding": x.encoding()})
		}
		described := record{
			"name": t.name, "key": t.keys.kinds(), "version": t.version, "migrates": t.migrates(),
			"type": t.rowType(), "indexes": indexes,
		}
		if former, differs := t.keys.former(); differs {
			described["former_key"] = former.kinds()
		}
		declared = append(declared, described)
	}
	dropped := slices.Compact(slices.Sorted(slices.Values(db.dropped)))
	return record{"sdk": sdkName, "dropped": dropped, "declared": declared}
}

func (t *table) migrates() bool {
	_, migrates := t.row.receiver(t.zero).(migrator)
	return migrates
}

func (t *table) rowType() record {
	shape := schemaBuilder{isRow: true}.shape(t.row)
	if t.traits.hasCustomReader || t.traits.hasInterface {
		shape["x-opaque"] = true
	}
	if len(t.traits.limits) > 0 {
		shape["x-limits"] = slices.Sorted(slices.Values(t.traits.limits))
	}
	if names := t.keyFields(); names != nil {
		shape["x-key-fields"] = names
	}
	return shape
}

// keyFields returns the field names of a key that has several parts.
func (t *table) keyFields() (names []string) {
	for at := 0; len(t.keys.parts) > 1 && at < t.key.NumField(); at++ {
		names = append(names, t.key.Field(at).Name)
	}
	return names
}

// checkKeyOrder fails if a field of the key had another position when rows of this type were stored. A stored key has
// no names, and the host compares only the types of its parts.
func (t *table) checkKeyOrder(rowType []byte) *fault {
	var stored struct {
		AllowUnknownFields
		Names []string `json:"x-key-fields"`
	}
	names := t.keyFields()
	if names == nil || Unmarshal(rowType, &stored) != nil {
		return nil
	}
	for at, name := range stored.Names {
		if now := slices.Index(names, name); now >= 0 && now != at {
			return faultf("its key has the fields %v, but %v has %v; keep the order of these fields, "+
				"or copy the rows into a new table", stored.Names, t.key, names)
		}
	}
	return nil
}

// rowTraits are the properties of a table's types that JSON Schema does not express.
type rowTraits struct {
	// With either of these, any new build may reject stored rows.
	hasCustomReader, hasInterface bool
	// limits lists the types that accept fewer values than their schema. A change to the list gives a new layout, so
	// that the host validates all rows.
	limits []string
	// types has every type that occurs in a row.
	types []*plan
}

func traitsOf(keys keyType, row *plan) rowTraits {
	var traits rowTraits
	for at, part := range keys.parts {
		kind := part.typ.Kind()
		isWide := slices.Contains(
			[]reflect.Kind{reflect.Bool, reflect.Int, reflect.Int64, reflect.String, reflect.Slice}, kind)
		if !isWide && part.encoding != asInstant {
			traits.addLimit(fmt.Sprint("key ", at), kind, part.typ.Size())
		}
	}
	traits.visit(row, "row", nil)
	return traits
}

func (r *rowTraits) addLimit(path string, limit ...any) {
	r.limits = append(r.limits, fmt.Sprint(path, ": ", limit))
}

func (r *rowTraits) visit(p *plan, path string, enclosing []*plan) {
	if depth := slices.Index(enclosing, p); depth >= 0 {
		r.addLimit(path, "recursive", depth)
		return
	}
	r.types, enclosing = append(r.types, p), append(enclosing, p)
	switch {
	case isUUID(p):
	case p.paired && p.kind == kindStruct && isForeign(p.typ) && !strings.Contains(p.name, "["):
		// The format of a library's type, such as a decimal, does not change with the machine's code.
		r.addLimit(path, p.name)
	case p.paired || p.readsOnly || p.kind == kindHook:
		r.hasCustomReader = true
	case p.kind == kindInterface:
		r.hasInterface = true
	case p.kind == kindArray:
		r.addLimit(path, "length", p.length)
	case p.kind == kindNumber || p.kind == kindFloat && p.size < 8:
		r.addLimit(path, p.typ.Kind())
	}
	if p.paired {
		return
	}
	if p.key != nil {
		if r.visit(p.key, path+"[key]", enclosing); p.key.kind != kindString {
			r.addLimit(path+"[key]", p.key.typ.Kind())
		}
	}
	if p.elem != nil {
		r.visit(p.elem, path+"[]", enclosing)
	}
	for _, f := range p.all {
		if f.role > hidden || f.flat {
			continue
		}
		if r.visit(f.plan, path+"."+f.name, enclosing); f.quoted || f.role == hidden {
			r.addLimit(path+"."+f.name, string(appendAny(nil, schemaBuilder{isRow: true}.shape(f.plan))))
		}
	}
}
