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

// AllowUnknownFields, embedded in a struct, lets a command have fields that the struct has not. They are ignored.
type AllowUnknownFields struct{}

// A role says who gets to see a field. Each includes those before it.
type role uint8

const (
	// public fields are those of encoding/json. Commands and answers have no others.
	public role = iota
	// hidden fields have the name of another one. A state has them under their selector, such as "Base.ID".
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
	// selector is how Go code names it.
	selector string
	plan     *plan
	role     role
	// offset counts from the struct, or from where parent points.
	offset uintptr
	// index is the place in layout.all.
	index int

	omitEmpty, omitZero, quoted bool

	// flat is true of an embedded pointer. The fields behind it, inner, stand in its place where that loses nothing.
	flat   bool
	inner  []*field
	parent *field

	depth            int
	tagged, embedded bool
	// isStored is true of a table that Serve has found. The host has its rows, so no JSON has the field.
	isStored bool
}

// layout is the part of a plan that only structs have.
type layout struct {
	// fields are in the order in which they are written, and all has also those behind embedded pointers.
	fields, all []*field
	byName      map[string]*field
	// ordered has the first of the fields, for the fast paths.
	ordered []orderedField
	// byLowerName has nil where two fields differ only in case.
	byLowerName map[string]*field
	// heir is the embedded field that encoding/json takes for the whole struct.
	heir *field
	// narrowest is the first role that a field other than heir has.
	narrowest role
	// open: commands may have unknown fields.
	open     bool
	migrates bool
}

// wraps tells whether the struct is nothing but its heir, in a state or else in a command or an answer.
func (p *plan) wraps(inState bool) bool {
	return p.heir != nil && (p.narrowest == excluded || !inState && p.narrowest != public)
}

func (p *plan) layOut() {
	p.migrates = reflect.PointerTo(p.typ).Implements(reflect.TypeFor[migrator]())
	p.fields = p.collect([]reflect.Type{p.typ}, "", 0, nil)
	p.hideRivals()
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
		if p.promoted && p.heir == nil && f.embedded && !f.flat && f.role != excluded && marshals(f.plan.typ) {
			p.heir = f
		} else if f.flat {
			p.narrowest = public
		} else {
			p.narrowest = min(p.narrowest, f.role)
		}
	}
}

// collect lists the fields of the last of some structs, each of which is embedded in the one before.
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
		dissolves := f.embedded && !f.tagged && f.role == public && !alone && isPlainStruct(inner)
		if dissolves && inner == declared.Type {
			fields = append(fields, p.collect(append(nest, inner), f.selector+".", f.offset, parent)...)
			continue
		}
		f.plan, f.index = planOf(declared.Type), len(p.all)
		f.quoted = f.quoted && isQuotable(planOf(inner))
		p.all, fields = append(p.all, f), append(fields, f)
		if dissolves {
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
	case name != "" && !strings.ContainsFunc(name, spoilsName):
		f.name, f.tagged = name, true
	}
	return f
}

// spoilsName is true of the letters for which encoding/json ignores the name in a tag.
func spoilsName(letter rune) bool {
	return !unicode.IsLetter(letter) && !unicode.IsDigit(letter) && !strings.ContainsRune("!#$%&()*+-./:;<=>?@[]^_{|}~ ", letter)
}

// holdsNothing is true of padding, of markers, and of locks, which are open between two calls.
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
	return t.Kind() == reflect.Struct && hooks[t] == nil && modelledOn(t) == kindNone && !methodsOf(t).paired && !isTable(t)
}

func marshals(t reflect.Type) bool { return methodsOf(pointee(t)) != methods{} }

func isQuotable(p *plan) bool {
	return p.kind >= kindBool && p.kind <= kindNumber && !p.writesJSON && !p.writesText
}

// hideRivals leaves each name to the field that encoding/json gives it to, if there is one.
func (p *plan) hideRivals() {
	var losers []*field
	for _, f := range p.all {
		beats := func(rival *field) bool {
			if rival == f || rival.role != public || rival.name != f.name {
				return false
			}
			return rival.depth < f.depth || rival.depth == f.depth && (rival.tagged || !f.tagged)
		}
		if f.role == public && slices.ContainsFunc(p.all, beats) {
			losers = append(losers, f)
		}
	}
	for _, f := range losers {
		f.role, f.omitEmpty, f.omitZero = hidden, false, false
	}
}

// find returns the field of a member, if it has one of the roles up to sees. As in encoding/json, case need not be right.
func (p *plan) find(name []byte, sees role) *field {
	if f := p.byName[string(name)]; f != nil && f.role <= sees {
		return f
	}
	if f := p.byLowerName[string(name)]; f != nil {
		return f
	}
	return p.byLowerName[strings.ToLower(string(name))]
}

// mayBeLeftOut tells whether a state that lacks the field can mean that it is empty.
func (f *field) mayBeLeftOut() bool {
	kind := f.plan.typ.Kind()
	return f.flat || f.role == public && (f.omitZero || f.omitEmpty && kind != reflect.Struct && kind != reflect.Array)
}

// staysMap tells whether the field, with this first value, is an empty map when a state lacks it. Nobody can add to a nil one.
func (f *field) staysMap(first unsafe.Pointer) bool {
	return f.omitEmpty && f.plan.kind == kindMap && target(first) != nil
}

// asksToBeLeftOut tells whether encoding/json would leave the field out, with this value.
func (f *field) asksToBeLeftOut(at unsafe.Pointer) bool {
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
	if face := reflect.TypeFor[interface{ IsZero() bool }](); receiver.Type().Implements(face) {
		return receiver.Interface().(interface{ IsZero() bool }).IsZero()
	}
	return v.IsZero()
}
