package coracle

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"unsafe"
)

const (
	// formVersion is that of docs/reference/state-form.md.
	formVersion = 1
	markPrefix  = `{"` + tagPrefix + `state":`
	// fieldsNote stands around a state that UnmarshalJSON would not give back. That has all its fields, and is read without it.
	fieldsNote   = "fields"
	fieldsPrefix = `{"` + tagPrefix + `as":["` + fieldsNote + `",`
	// maxStateDepth has room for the shared objects on the way to the deepest value.
	maxStateDepth = maxDepth + 2*readDepth
)

// A keeper saves and loads one state.
type keeper struct {
	plan *plan
	root unsafe.Pointer
	// first is a shallow copy of the state as main has made it.
	first unsafe.Pointer
	// firstSaved is a deep one, for trials. Only a state has it in which a type rereads.
	firstSaved []byte
	// isRow: the state is one row of a table, whose tags count even without a mark.
	isRow bool
	// rowVersion is that of the rows that are being migrated, or 0.
	rowVersion int
	// dropsUnknown skips the fields that a row type lacks, for a rollback.
	dropsUnknown bool
	// parts are the pointers, maps and slices that reading a row has made.
	parts []reference
	// orders is nil unless a row is being converted.
	orders mapOrders
}

// keep takes a pointer to a state that has its first values. An error says all that is wrong with its types.
func keep(state any) (*keeper, error) {
	v := reflect.ValueOf(state)
	k := &keeper{plan: planOf(v.Type().Elem()), root: v.UnsafePointer()}
	k.first = k.plan.clone(k.root)
	checked := checkState(k.plan)
	if checked.rereads && checked.err() == nil {
		if w := k.write(excluded); w.err == nil {
			k.firstSaved = bytes.Join(w.chunks, nil)
		}
	}
	return k, checked.err()
}

func (k *keeper) reference() reference {
	return referenceAt(planOf(reflect.PointerTo(k.plan.typ)), unsafe.Pointer(&k.root))
}

// holds tells whether a variable lies in the state itself, and not behind a pointer, in a map or in a slice.
func (k *keeper) holds(at unsafe.Pointer) bool { return uintptr(at)-uintptr(k.root) < k.plan.size }

// firstValue is the address of what a variable had at first, or nil if the state does not hold it.
func (k *keeper) firstValue(at unsafe.Pointer) unsafe.Pointer {
	if !k.holds(at) {
		return nil
	}
	return unsafe.Add(k.first, uintptr(at)-uintptr(k.root))
}

// save returns the state in pieces.
func (k *keeper) save() ([][]byte, error) { return k.saveWith(new(writer)) }

// saveWith is like save, but reuses the memory of a writer.
func (k *keeper) saveWith(w *writer) ([][]byte, error) {
	k.writeWith(w, hidden)
	if w.err == nil && (w.doubtful || k.plan.rereads && (w.unusual || w.marked)) && !k.comesBack(w.chunks) {
		w = k.write(excluded)
	}
	return w.chunks, w.err.asError()
}

// comesBack loads what was written into a second state, and compares the two with their private fields.
func (k *keeper) comesBack(saved [][]byte) (same bool) {
	// UnmarshalJSON may need something of main that the second state has not.
	defer func() { _ = recover() }()
	trial := &keeper{plan: k.plan, root: k.plan.fresh(), first: k.first, isRow: k.isRow}
	if k.firstSaved != nil && trial.read(k.firstSaved) != nil || trial.read(bytes.Join(saved, nil)) != nil {
		return false
	}
	own, tried := k.write(private), trial.write(private)
	return own.err == nil && tried.err == nil && slices.EqualFunc(own.chunks, tried.chunks, bytes.Equal)
}

// write returns a writer whose chunks have the state, with the fields up to a role.
func (k *keeper) write(sees role) *writer { return k.writeWith(new(writer), sees) }

func (k *keeper) writeWith(w *writer, sees role) *writer {
	for pass, escapes := hoping, k.isRow; ; {
		*w = writer{pass: pass, sees: sees, state: k, typed: k.isRow, escapes: escapes}
		w.out = make([]byte, 0, usualRowBytes)
		w.run()
		switch {
		case w.tangled && w.pass == hoping:
			pass = sharing
		case w.marked && w.lookalike && !w.escapes && w.err == nil:
			escapes = true
		default:
			return w
		}
	}
}

// beforePass frees what the last pass over a state has left, where memory is short.
var beforePass = func() {}

func (w *writer) run() {
	if w.sees != excluded && !w.state.isRow {
		beforePass()
	}
	state, root := w.state, uintptr(w.state.root)
	if w.claims.claim(root, root+state.plan.size); w.pass == sharing {
		w.places = survey(state, w.sees)
	}
	if w.sees == excluded {
		w.tagNamed("as", fieldsNote, func() { w.value(state.plan, state.root) })
	} else {
		w.value(state.plan, state.root)
	}
	body := append(w.chunks, w.out)
	if w.chunks = body; !w.marked || w.err != nil {
		return
	}
	w.chunks, w.out = nil, fmt.Appendf(nil, "%s%d", markPrefix, formVersion)
	if len(w.shared) > 0 {
		w.add(`,"shared":[`)
		// The list grows meanwhile.
		for index := 0; index < len(w.shared); index++ {
			object := w.shared[index]
			w.separate(index)
			if w.contents(object.plan, unsafe.Pointer(&object.sliceHeader)); w.err != nil {
				w.err.inField("(a shared " + object.plan.name + ")")
				return
			}
		}
		w.add("]")
	}
	w.add("}\n")
	w.chunks = append(append(w.chunks, w.out), body...)
}

// load gives the state what was saved. It must have its first values.
func (k *keeper) load(saved []byte) error {
	if bytes.HasPrefix(saved, []byte(markPrefix)) && k.firstSaved != nil && bytes.Contains(saved, []byte("\n"+fieldsPrefix)) {
		fmt.Println("WARN the state is restored without UnmarshalJSON, which would not give it back as it was; migrate with Migrate")
	}
	return k.read(saved)
}

func (k *keeper) read(saved []byte) error {
	r := reader{scanner: scanner{limit: maxStateDepth}, state: k, sees: private, loader: &loader{}}
	root := k.reference()
	r.root = sharedObject{plan: root.plan, holder: unsafe.Pointer(&root.first)}
	mark, state := cutMark(saved)
	if r.marked = mark != nil || k.isRow; mark != nil {
		r.readFrom(mark, r.mark)
		if bytes.HasPrefix(state, []byte(fieldsPrefix)) {
			r.sees = excluded
		}
	}
	r.readFrom(state, func() {
		if p := k.plan; k.rowVersion > 0 && (!p.isReadByFields() || r.peek() != '{') {
			whole := leftover{"", r.skip(), faultf(`the row is one value; let Migrate take it by the name ""`)}
			r.migrate(&Old{&r, p, make([]bool, len(p.all)), []leftover{whole}}, k.root)
		} else {
			r.value(p, k.root)
		}
	})
	r.catchUp(0)
	return r.err.asError()
}

// cutMark returns the two lines of a marked state, which may come in either order; or nil, and a plain state.
func cutMark(saved []byte) (mark, state []byte) {
	first, second, _ := bytes.Cut(bytes.TrimSpace(saved), []byte("\n"))
	isMark := func(line []byte) bool { return bytes.HasPrefix(line, []byte(markPrefix)) }
	if len(second) == 0 || !isMark(first) && !isMark(second) || !isJSON(first, maxStateDepth) {
		return nil, saved
	}
	if isMark(first) {
		return first, second
	}
	return second, first
}

func (r *reader) mark() {
	r.enter('{')
	r.name()
	if version := string(r.skip()); version != fmt.Sprint(formVersion) {
		r.fail("the state has the form %.*s, and this SDK knows %d", maxShown, version, formVersion)
	}
	for r.more('}', 1) {
		if name := r.name(); string(name) != "shared" {
			r.fail("the mark of the state has %.*q, which this SDK does not know", maxShown, name)
		}
		r.enter('[')
		for n := 0; r.more(']', n); n++ {
			r.shared = append(r.shared, sharedObject{text: r.skip()})
		}
	}
}
