package coracle

// Decodes structs, and migrates their fields between builds.

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unsafe"
)

// Old gives a migration access to the saved fields that this build has removed, renamed or given a different type.
//
// Any struct in the state, at any depth, may have the method
//
//	Migrate(old *coracle.Old) error
//
// Migrate is called each time the struct is restored. It must take or drop every such field, or the upgrade is refused.
// In a [Table], Migrate is called only for rows of an earlier version, during the upgrade.
type Old struct {
	reader *reader
	plan   *plan
	seen   []bool
	left   []leftover
}

type migrator interface{ Migrate(old *Old) error }

type leftover struct {
	name string
	text []byte
	// cause is the error to report if Migrate neither takes nor drops the field.
	cause *fault
}

// Take decodes a saved field into a variable, and reports whether it succeeded. If the field exists but does not fit,
// the upgrade is refused unless a later Take or Drop handles the field.
func (old *Old) Take(name string, into any) bool {
	at := old.index(name)
	if at < 0 {
		return false
	}
	variable, r := reflect.ValueOf(into), old.reader
	if variable.Kind() != reflect.Pointer || variable.IsNil() {
		r.fail("Take wants a pointer to a variable for %q, not %T", name, into)
		return false
	}
	p, address := planOf(variable.Type().Elem()), variable.UnsafePointer()
	cause := r.attempt(p, address, func() { r.readFrom(old.left[at].text, func() { r.value(p, address) }) })
	if old.left[at].cause = cause; cause == nil {
		old.left = slices.Delete(old.left, at, at+1)
		if served != nil && !r.state.isRow {
			served.hasTakenField = true
		}
	}
	return cause == nil
}

// Drop discards the named fields. Names that do not exist are ignored.
func (old *Old) Drop(names ...string) {
	old.left = slices.DeleteFunc(old.left, func(l leftover) bool { return slices.Contains(names, l.name) })
}

// Lacks reports whether the saved struct has no field of this name.
func (old *Old) Lacks(name string) bool {
	f := old.plan.find([]byte(name), hidden)
	return old.index(name) < 0 && (f == nil || !old.seen[f.index])
}

// Version returns the stored version of the [Table] row being migrated, or 0 outside a table.
func (old *Old) Version() int { return old.reader.state.rowVersion }

func (old *Old) index(name string) int {
	return slices.IndexFunc(old.left, func(l leftover) bool { return l.name == name })
}

// attempt runs read. On failure, it restores the variable and the reader, and returns the error.
func (r *reader) attempt(p *plan, at unsafe.Pointer, read func()) (cause *fault) {
	if r.err != nil {
		return r.err
	}
	before, first, loaded, deferred := r.scanner, p.clone(at), len(r.loaded), len(r.deferred)
	if r.whole(read); r.err == nil {
		return nil
	}
	for _, object := range r.loaded[loaded:] {
		*object = sharedObject{text: object.text}
	}
	p.value(at).Set(p.value(first))
	cause, r.scanner, r.loaded, r.deferred = r.err, before, r.loaded[:loaded], r.deferred[:deferred]
	return cause
}

func (r *reader) object(p *plan, base unsafe.Pointer) {
	migrates := p.migrates && r.state != nil && (!r.state.isRow || r.state.rowVersion > 0)
	read := 0
	if r.enter('{'); !migrates {
		read = r.orderedMembers(p.ordered, base)
		if read == len(p.all) && r.pos < len(r.text) && r.text[r.pos] == '}' {
			r.pos, r.depth = r.pos+1, r.depth-1
			return
		}
	}
	var few [32]bool
	seen := few[:]
	if len(p.all) > len(few) {
		seen = make([]bool, len(p.all))
	}
	var left []leftover
	for _, f := range p.ordered[:read] {
		seen[f.index] = true
	}
	for n := read; r.more('}', n); n++ {
		name := r.name()
		if r.marked {
			name = unescapedName(name)
		}
		f := p.find(name, r.maxRole)
		if f == nil && r.isAnswer {
			f = p.findSnakeCase(string(name))
		}
		switch {
		case r.err != nil:
			return
		case f == nil && r.state == nil && (p.open || r.isAnswer):
			r.skip()
		case f == nil && r.state == nil:
			r.fail("no such field; there are %s", p.publicNames())
		case migrates && (f == nil || seen[f.index]):
			left = append(left, leftover{string(name), r.skip(), removedFieldFault(p)})
		case f == nil && r.state.dropsUnknown:
			r.skip()
		case f == nil:
			r.err, r.pos = removedFieldFault(p), len(r.text)
		case seen[f.index]:
			r.fail("the field comes twice")
		case migrates:
			at := locate(f, base, seen)
			if cause := r.attempt(f.plan, at, func() { r.member(f, at) }); cause != nil {
				left, seen[f.index] = append(left, leftover{string(name), r.skip(), cause}), false
			}
		default:
			r.member(f, locate(f, base, seen))
		}
		if r.err != nil {
			r.err.inMember(name)
			return
		}
	}
	for index := 0; r.strict && index < len(p.all); index++ {
		if f := p.all[index]; !seen[index] && f.isRequired() {
			r.fail("the field `%s` is missing", f.name)
		}
	}
	if r.state == nil || r.err != nil {
		return
	}
	r.allMissing(p.fields, base, seen)
	if migrates {
		r.migrate(&Old{r, p, slices.Clone(seen), left}, base)
	}
}

// inMember adds a name from the input to the path of a fault.
func (f *fault) inMember(name []byte) { f.inField(fmt.Sprintf("%.*s", maxShown, name)) }

// isReadByFields reports whether a saved value goes through object, which calls Migrate.
func (p *plan) isReadByFields() bool {
	return p.kind == kindStruct && !p.readsJSON && !p.readsText && !p.wraps(true)
}

func removedFieldFault(p *plan) *fault {
	gone := faultf("the saved state has this field, and %s has not; keep it, or let a method Migrate take or drop it",
		p.name)
	gone.isUnknown = true
	return gone
}

// findSnakeCase finds an untagged field by the name that it would have as an argument.
func (p *plan) findSnakeCase(name string) *field {
	for _, f := range p.all {
		if f.role == public && !f.tagged && snakeCase(f.name) == name {
			return f
		}
	}
	return nil
}

func (p *plan) publicNames() string {
	var names []string
	for _, f := range p.all {
		if f.role == public {
			names = append(names, f.name)
		}
	}
	return "[" + strings.Join(names, ", ") + "]"
}

// locate marks a field as seen and returns its address, allocating the targets of embedded pointers as needed.
func locate(f *field, base unsafe.Pointer, seen []bool) unsafe.Pointer {
	if f.parent != nil {
		made := seen[f.parent.index]
		pointer := locate(f.parent, base, seen)
		if !made || target(pointer) == nil {
			*(*unsafe.Pointer)(pointer) = f.parent.plan.elem.clone(target(pointer))
		}
		base = target(pointer)
	}
	seen[f.index] = true
	return unsafe.Add(base, f.offset)
}

func (r *reader) member(f *field, at unsafe.Pointer) {
	if f.quoted && r.peek() == '"' {
		if text := r.quoted(); r.err == nil {
			r.readFrom(text, func() { r.value(f.plan, at) })
		}
		return
	}
	r.value(f.plan, at)
}

func (r *reader) allMissing(fields []*field, base unsafe.Pointer, seen []bool) {
	for _, f := range fields {
		at := unsafe.Add(base, f.offset)
		if !seen[f.index] {
			r.missing(f, at)
		} else if f.flat && slices.ContainsFunc(f.inner, func(f *field) bool { return seen[f.index] }) {
			r.allMissing(f.inner, target(at), seen)
		}
	}
}

// missing sets a field that is absent from the saved state, either because it was empty or because it is new.
func (r *reader) missing(f *field, at unsafe.Pointer) {
	isEmpty := f.mayBeOmitted()
	switch {
	case f.role > hidden || f.isStored:
	case r.state.holds(at) && (isEmpty && f.staysMap(at) || !isEmpty && f.plan.kind == kindMap && target(at) == nil):
		f.plan.value(at).Set(reflect.MakeMap(f.plan.typ))
	case isEmpty:
		f.plan.value(at).SetZero()
	}
}

func (r *reader) migrate(old *Old, at unsafe.Pointer) {
	if served != nil && !r.state.isRow {
		served.hasRunMigrate = true
	}
	if err := old.plan.receiver(at).(migrator).Migrate(old); err != nil {
		r.fail("Migrate of %s: %v", old.plan.name, err)
	} else if len(old.left) > 0 && r.err == nil {
		r.err, r.pos = old.left[0].cause, len(r.text)
		r.err.inField(old.left[0].name)
	}
}
