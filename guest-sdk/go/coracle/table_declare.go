package coracle

// Finds the tables of a machine and validates their declarations.

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unsafe"
)

// A tableSet is the interface through which the rest of the SDK uses tables. Only Table and DropTable create an
// implementation, so the linker removes the table code and the `store` imports from other plugins.
type tableSet interface {
	describe() record
	convert(list, request []byte) (_ []byte, status byte)
	open(load func() error) error
	findOtherReferences(k *keeper)
	adopt(r *reader, id tableID)
	call(m *Method, list []byte) ([]byte, error)
}

func (s *service) hasTables() bool { return s != nil && s.tables != nil }

// open opens the tables, if there are any, and loads the state.
func (s *service) open(load func() error) error {
	if s.hasTables() {
		return s.tables.open(load)
	}
	return load()
}

func isTable(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.NumField() == 1 && t.Field(0).Type == reflect.TypeFor[tableID]()
}

func (s *service) findTables(root unsafe.Pointer) {
	holdsTable := func(f reflect.StructField) bool { return isTable(f.Type) }
	if s.owner.Kind() != reflect.Struct || !slices.ContainsFunc(reflect.VisibleFields(s.owner), holdsTable) {
		return
	}
	for _, f := range planOf(s.owner).fields {
		if f.plan.kind != kindTable {
			continue
		}
		err := errors.New("a type defined from Table loses its methods; make it an alias, with =")
		if t, can := f.plan.receiver(unsafe.Add(root, f.offset)).(interface{ attach(*service, *field) error }); can {
			f.isStored = true
			err = t.attach(s, f)
		}
		if err != nil {
			s.faults = append(s.faults, fmt.Sprintf("the table %s: %v", f.selector, err))
		}
	}
}

func databaseOf(s *service) *database {
	if s.tables == nil {
		s.tables = &database{keepingTypes: map[reflect.Type]bool{}}
	}
	return s.tables.(*database)
}

func (db *database) declare(s *service, f *field, id *tableID, key reflect.Type, codec rowCodec) error {
	tag, owner, row := tagOf(s.owner, f.selector), planOf(s.owner), codec.row
	version, err := strconv.Atoi(cmp.Or(tag.Get("version"), "1"))
	t := &table{
		db: db, name: f.name, field: id, key: key, keys: keyTypeOf(key),
		rowCodec: codec, version: version,
	}
	switch {
	case f.role != public:
		return errors.New("the field must be exported and have a unique JSON name")
	case strings.Contains(t.name, ".") || len(t.name) > maxTableNameBytes:
		return fmt.Errorf("invalid table name %q: expected at most %d bytes, and no dot", t.name, maxTableNameBytes)
	case slices.Contains(db.dropped, t.name):
		return errors.New("the table is also passed to DropTable; remove the field or the DropTable call")
	case err != nil || version < 1:
		return fmt.Errorf("invalid version %q: expected a positive integer", tag.Get("version"))
	case t.keys.parts == nil:
		return fmt.Errorf("invalid key type %v: expected a string, an integer, a bool, bytes, a time.Time, a date, a "+
			"UUID, "+
			"or a struct that exports such fields", key)
	case row.kind == kindPointer:
		return fmt.Errorf("the row type must not be a pointer; declare the rows as %s", row.elem.name)
	case owner.readsJSON || owner.readsText:
		return fmt.Errorf("%s unmarshals itself, which would skip its tables; give it a method Migrate instead",
			owner.name)
	}
	if path, found := pointerTo(row, owner, map[*plan]bool{}); found && row.kind == kindStruct {
		return fmt.Errorf("%s%s could point to a row, and changes through it would be lost; store the key, or a %s by value",
			owner.name, path, row.name)
	}
	f.row = row
	warnIfMalformed(t.name, tag)
	for _, word := range []string{"index", "unique"} {
		for _, name := range strings.Fields(tag.Get(word)) {
			if err := t.declareIndex(name, word == "unique"); err != nil {
				return fmt.Errorf("the index `%s`: %w", name, err)
			}
		}
	}
	t.traits = traitsOf(t.keys, row)
	// The catalog is a table too.
	if db.names += 1 + len(t.indexes); db.names >= maxTables {
		return fmt.Errorf("the machine exceeds the limit of %d tables and indexes; remove some", maxTables-1)
	}
	db.tables = append(db.tables, t)
	*t.field = tableID(len(db.tables))
	return checkState(row).err()
}

// warnIfMalformed reports a part of a table's tag that reflection silently skips.
func warnIfMalformed(table string, tag reflect.StructTag) {
	for _, word := range []string{"index", "unique", "version"} {
		if _, isValid := tag.Lookup(word); !isValid && strings.Contains(string(tag), word+":") {
			warnOnce(fmt.Sprintf("the table `%s` ignores `%s`, because its tag is malformed; "+
				`write the tag as json:"name" %[2]s:"value"`, table, word))
		}
	}
}

// pointerTo returns the path of fields from a type to a pointer to the row type, if such a path exists.
func pointerTo(row, from *plan, seen map[*plan]bool) (path string, found bool) {
	if from == nil || from == row || seen[from] {
		return "", false
	}
	if seen[from] = true; from.kind == kindPointer && from.elem == row {
		return "", true
	}
	for _, f := range from.all {
		if path, found := pointerTo(row, f.plan, seen); found {
			return "." + f.selector + path, true
		}
	}
	if path, found := pointerTo(row, from.key, seen); found {
		return path, true
	}
	return pointerTo(row, from.elem, seen)
}

func (t *table) declareIndex(name string, unique bool) error {
	x := &tableIndex{name: name, table: t.name + "." + name, unique: unique, position: len(t.indexes)}
	switch {
	case t.row.kind != kindStruct || t.row.paired || t.row.wraps(true):
		return fmt.Errorf("a %s is not saved field by field; use a plain struct as the row type", t.row.name)
	case slices.ContainsFunc(t.indexes, func(other *tableIndex) bool { return other.name == name }):
		return errors.New("the index is declared twice")
	case len(x.table) > maxTableNameBytes:
		return fmt.Errorf("the table and index names together exceed %d bytes; shorten one of them", maxTableNameBytes)
	}
	for name := range strings.SplitSeq(name, ",") {
		f := t.row.byName[name]
		if f == nil || f.role != public {
			return fmt.Errorf("%s has no field %q; its fields are %s", t.row.name, name, t.row.publicNames())
		}
		if f.quoted || f.parent != nil {
			return fmt.Errorf("%s has the option `string`, or is reached through an embedded pointer; "+
				"make it a plain field", f.selector)
		}
		bare := *planOf(pointee(f.plan.typ))
		bare.enum = nil
		kind, _ := schemaBuilder{isRow: true}.shape(&bare)["type"].(string)
		if kind == "number" || kind == "array" || kind == "object" {
			return fmt.Errorf("%s is a %s; expected a string, an integer, a bool, or a pointer to one",
				f.selector, f.plan.name)
		}
		x.fields = append(x.fields, indexedFieldOf(f, kind))
	}
	t.indexes = append(t.indexes, x)
	return nil
}
