package coracle

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unicode"
	"unsafe"
)

// AllowUnknownFields can be embedded in a command's struct so that unknown fields are ignored instead of rejected.
type AllowUnknownFields struct{}

// A role is the visibility of a field. A reader or writer handles all fields up to its maxRole.
type role uint8

const (
	// public fields are the fields that encoding/json uses. Commands and results contain only these.
	public role = iota
	// hidden fields share their JSON name with another field. They are saved under their selector, such as "Base.ID".
	hidden
	// private fields are not exported.
	private
	// excluded fields have the tag `json:"-"`.
	excluded
)

// A field is a member of the JSON object of a struct.
type field struct {
	name string
	// label is the name as JSON, with its colon.
	label string
	// selector is the field's path in Go, such as "Base.ID".
	selector string
	plan     *plan
	role     role
	// offset is relative to the struct, or to the target of parent if that is set.
	offset uintptr
	// index is the field's position in layout.all.
	index int

	omitEmpty, omitZero, quoted bool

	// flat is true for an embedded pointer. The fields of its target, inner, are inlined if no information is lost.
	flat   bool
	inner  []*field
	parent *field

	depth            int
	tagged, embedded bool
	// isStored is true for a table that Serve has found. The host stores the rows, so the field is omitted from JSON.
	isStored bool
	// row is the type of such a table's rows.
	row *plan
}

// layout is the part of a plan that only structs have.
type layout struct {
	// fields is in encoding order. all also includes the fields reached through embedded pointers.
	fields, all []*field
	byName      map[string]*field
	// ordered is the prefix of fields that the fast paths handle.
	ordered []orderedField
	// byLowerName maps a name to nil if two fields differ only in case.
	byLowerName map[string]*field
	// delegate is the embedded field whose marshalling methods encoding/json would use for the whole struct.
	delegate *field
	// narrowest is the lowest role among the fields other than delegate.
	narrowest role
	// open is true if the struct embeds AllowUnknownFields.
	open     bool
	migrates bool
}

// wraps reports whether the struct is encoded as its delegate alone. inState selects the rules for snapshots instead of
// the rules for commands and results.
func (p *plan) wraps(inState bool) bool {
	return p.delegate != nil && (p.narrowest == excluded || !inState && p.narrowest != public)
}

func (p *plan) layOut() {
	p.migrates = reflect.PointerTo(p.typ).Implements(reflect.TypeFor[migrator]())
	p.fields = p.collect([]reflect.Type{p.typ}, "", 0, nil)
	p.hideConflicts()
	p.byName, p.byLowerName = map[string]*field{}, map[string]*field{}
	byRole := func(a, b *field) int { return cmp.Compare(a.role, b.role) }
	for _, f := range slices.SortedStableFunc(slices.Values(p.all), byRole) {
		if f.role == public {
			lower := strings.ToLower(f.name)
			if _, taken := p.byLowerName[lower]; taken {
				p.byLowerName[lower] = nil
			} else {
				p.byLowerName[lower] = f
			}
		} else {
			for f.name = f.selector; p.byName[f.name] != nil; {
				f.name = "." + f.name
			}
		}
		p.byName[f.name] = f
		f.label = string(appendQuoted(nil, f.name)) + ":"
	}
	p.ordered, p.narrowest = orderedFields(p.fields), excluded
	for _, f := range p.fields {
		if p.promoted && p.delegate == nil && f.embedded && !f.flat && f.role != excluded && marshals(f.plan.typ) {
			p.delegate = f
		} else if f.flat {
			p.narrowest = public
		} else {
			p.narrowest = min(p.narrowest, f.role)
		}
	}
}

// collect lists the fields of the last struct in nest. Each struct in nest is embedded in its predecessor.
func (p *plan) collect(nest []reflect.Type, prefix string, base uintptr, parent *field) (fields []*field) {
	t := nest[len(nest)-1]
	for i := range t.NumField() {
		declared := t.Field(i)
		p.open = p.open || declared.Type == reflect.TypeFor[AllowUnknownFields]()
		if holdsNothing(declared) {
			continue
		}
		f := describeField(declared)
		f.selector, f.offset, f.parent, f.depth = prefix+declared.Name, base+declared.Offset, parent, len(nest)
		inner := pointee(declared.Type)
		alone := p.promoted && p.typ.NumField() == 1 && len(nest) == 1
		canInline := f.embedded && !f.tagged && f.role == public && !alone && isPlainStruct(inner)
		if canInline && inner == declared.Type {
			fields = append(fields, p.collect(append(nest, inner), f.selector+".", f.offset, parent)...)
			continue
		}
		f.plan, f.index = planOf(declared.Type), len(p.all)
		f.quoted = f.quoted && isQuotable(planOf(inner))
		p.all, fields = append(p.all, f), append(fields, f)
		if canInline {
			f.flat, f.role = true, hidden
			if !slices.Contains(nest, inner) {
				f.inner = p.collect(append(nest, inner), f.selector+".", 0, f)
			}
		}
	}
	return fields
}

func describeField(declared reflect.StructField) *field {
	tag := declared.Tag.Get("json")
	name, rest, _ := strings.Cut(tag, ",")
	options := strings.Split(rest, ",")
	f := &field{name: declared.Name, embedded: declared.Anonymous}
	f.omitEmpty, f.omitZero = slices.Contains(options, "omitempty"), slices.Contains(options, "omitzero")
	f.quoted = slices.Contains(options, "string")
	switch {
	case tag == "-":
		f.role = excluded
	case !declared.IsExported() && !(declared.Anonymous && pointee(declared.Type).Kind() == reflect.Struct):
		f.role = private
	case name != "" && !strings.ContainsFunc(name, isInvalidInName):
		f.name, f.tagged = name, true
	}
	return f
}

// isInvalidInName reports whether a character makes encoding/json ignore the name in a tag.
func isInvalidInName(letter rune) bool {
	return !unicode.IsLetter(letter) && !unicode.IsDigit(letter) &&
		!strings.ContainsRune("!#$%&()*+-./:;<=>?@[]^_{|}~ ", letter)
}

// holdsNothing reports whether a field is padding, a marker, or a mutex, which is always unlocked between calls.
func holdsNothing(declared reflect.StructField) bool {
	t := declared.Type
	isLock := t == reflect.TypeFor[sync.Mutex]() || t == reflect.TypeFor[sync.RWMutex]()
	return isLock || declared.Name == "_" || !declared.IsExported() && t.Size() == 0
}

func pointee(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer && t.Name() == "" {
		return t.Elem()
	}
	return t
}

func isPlainStruct(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && hooks[t] == nil && underlyingKind(t) == kindNone && !methodsOf(t).paired &&
		!isTable(t)
}

func marshals(t reflect.Type) bool { return methodsOf(pointee(t)) != methods{} }

func isQuotable(p *plan) bool {
	return p.kind >= kindBool && p.kind <= kindNumber && !p.writesJSON && !p.writesText
}

// hideConflicts resolves duplicate JSON names as encoding/json does, and marks the other fields as hidden.
func (p *plan) hideConflicts() {
	var shadowed []*field
	for _, f := range p.all {
		shadows := func(rival *field) bool {
			if rival == f || rival.role != public || rival.name != f.name {
				return false
			}
			return rival.depth < f.depth || rival.depth == f.depth && (rival.tagged || !f.tagged)
		}
		if f.role == public && slices.ContainsFunc(p.all, shadows) {
			shadowed = append(shadowed, f)
		}
	}
	for _, f := range shadowed {
		f.role, f.omitEmpty, f.omitZero = hidden, false, false
	}
}

// find returns the field with a JSON name and a role up to maxRole, or nil. Like encoding/json, it falls back to a
// case-insensitive match.
func (p *plan) find(name []byte, maxRole role) *field {
	if f := p.byName[string(name)]; f != nil && f.role <= maxRole {
		return f
	}
	if f := p.byLowerName[string(name)]; f != nil {
		return f
	}
	return p.byLowerName[strings.ToLower(string(name))]
}

// mayBeOmitted reports whether a saved state may omit the field when the field is empty.
func (f *field) mayBeOmitted() bool {
	kind := f.plan.typ.Kind()
	return f.flat || f.role == public && (f.omitZero || f.omitEmpty && kind != reflect.Struct && kind != reflect.Array)
}

// staysMap reports whether an omitted field is restored as an empty map, given the field's initial value. Inserting
// into a nil map would panic.
func (f *field) staysMap(first unsafe.Pointer) bool {
	return f.omitEmpty && f.plan.kind == kindMap && target(first) != nil
}

// isOmittedByTag reports whether encoding/json would omit the field when it has this value.
func (f *field) isOmittedByTag(at unsafe.Pointer) bool {
	v := f.plan.value(at)
	if f.omitEmpty {
		switch v.Kind() {
		case reflect.Array, reflect.Map, reflect.Slice, reflect.String:
			if v.Len() == 0 {
				return true
			}
		case reflect.Struct:
		default:
			if v.IsZero() {
				return true
			}
		}
	}
	if !f.omitZero {
		return false
	}
	receiver := v.Addr()
	if v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		if receiver = v; v.IsNil() {
			return true
		}
	}
	if iface := reflect.TypeFor[interface{ IsZero() bool }](); receiver.Type().Implements(iface) {
		return receiver.Interface().(interface{ IsZero() bool }).IsZero()
	}
	return v.IsZero()
}
