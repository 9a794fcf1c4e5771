package coracle

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"unsafe"
)

const (
	// formVersion is the version of the snapshot format in docs/reference/state-form.md. A snapshot that uses tags has
	// a header line, the mark, which starts with markPrefix.
	formVersion = 1
	markPrefix  = `{"` + tagPrefix + `state":`
	// fieldsNote annotates a state that UnmarshalJSON would not restore exactly. Such a state is saved with all its
	// fields, and is read without calling UnmarshalJSON.
	fieldsNote   = "fields"
	fieldsPrefix = `{"` + tagPrefix + `as":["` + fieldsNote + `",`
	// maxStateDepth allows for the shared objects on the path to the deepest value.
	maxStateDepth = maxDepth + 2*readDepth
)

// A keeper saves and restores one state or one table row.
type keeper struct {
	plan *plan
	root unsafe.Pointer
	// first is a shallow copy of the initial state that main created.
	first unsafe.Pointer
	// firstSaved is the encoded initial state, for roundTrips. It is set only if some type has only an unmarshal
	// method.
	firstSaved []byte
	// isRow is true for a table row, in which tags are recognised even without a header line.
	isRow bool
	// rowVersion is the stored version of the row being migrated, or 0.
	rowVersion int
	// dropsUnknown skips the fields that a row type lacks, for a rollback.
	dropsUnknown bool
	// parts are the pointers, maps and slices that reading a row has made.
	parts []reference
	// orders is nil unless a row is being converted.
	orders mapOrders
}

// keep creates a keeper from a pointer to the initial state. The error lists every type that cannot be saved.
func keep(state any) (*keeper, error) {
	v := reflect.ValueOf(state)
	k := &keeper{plan: planOf(v.Type().Elem()), root: v.UnsafePointer()}
	k.first = k.plan.clone(k.root)
	checked := checkState(k.plan)
	if checked.readsOnly && checked.err() == nil {
		if w := k.write(excluded); w.err == nil {
			k.firstSaved = bytes.Join(w.chunks, nil)
		}
	}
	return k, checked.err()
}

func (k *keeper) reference() reference {
	return referenceAt(planOf(reflect.PointerTo(k.plan.typ)), unsafe.Pointer(&k.root))
}

// holds reports whether a variable lies in the state itself, and not behind a pointer, in a map or in a slice.
func (k *keeper) holds(at unsafe.Pointer) bool { return uintptr(at)-uintptr(k.root) < k.plan.size }

// firstValue returns the address of a variable's initial value, or nil if the variable is outside the root value.
func (k *keeper) firstValue(at unsafe.Pointer) unsafe.Pointer {
	if !k.holds(at) {
		return nil
	}
	return unsafe.Add(k.first, uintptr(at)-uintptr(k.root))
}

// save encodes the state and returns it in chunks.
func (k *keeper) save() ([][]byte, error) { return k.saveWith(new(writer)) }

// saveWith is like save, but reuses the memory of a writer.
func (k *keeper) saveWith(w *writer) ([][]byte, error) {
	k.writeWith(w, hidden)
	if w.err == nil && (w.needsCheck || k.plan.readsOnly && (w.nonstandard || w.marked)) && !k.roundTrips(w.chunks) {
		w = k.write(excluded)
	}
	return w.chunks, w.err.asError()
}

// roundTrips loads a snapshot into a second state, and reports whether the states are equal, including unexported
// fields.
func (k *keeper) roundTrips(saved [][]byte) (same bool) {
	// UnmarshalJSON may panic if it depends on setup that main did only for the real state.
	defer func() { _ = recover() }()
	trial := &keeper{plan: k.plan, root: k.plan.allocate(), first: k.first, isRow: k.isRow}
	if k.firstSaved != nil && trial.read(k.firstSaved) != nil || trial.read(bytes.Join(saved, nil)) != nil {
		return false
	}
	own, tried := k.write(private), trial.write(private)
	return own.err == nil && tried.err == nil && slices.EqualFunc(own.chunks, tried.chunks, bytes.Equal)
}

// write encodes the fields up to maxRole, and returns the writer that holds the chunks.
func (k *keeper) write(maxRole role) *writer { return k.writeWith(new(writer), maxRole) }

func (k *keeper) writeWith(w *writer, maxRole role) *writer {
	for pass, escapes := treePass, k.isRow; ; {
		*w = writer{pass: pass, maxRole: maxRole, state: k, typed: k.isRow, escapes: escapes}
		w.out = make([]byte, 0, usualRowBytes)
		w.run()
		switch {
		case w.needsGraph && w.pass == treePass:
			pass = graphPass
		case w.marked && w.hasTagLikeKey && !w.escapes && w.err == nil:
			escapes = true
		default:
			return w
		}
	}
}

// beforePass collects the garbage of the previous pass in a plugin, where memory is limited. In unit tests it does
// nothing.
var beforePass = func() {}

func (w *writer) run() {
	if w.maxRole != excluded && !w.state.isRow {
		beforePass()
	}
	state, root := w.state, uintptr(w.state.root)
	if w.claims.claim(root, root+state.plan.size); w.pass == graphPass {
		w.places = survey(state, w.maxRole)
	}
	if w.maxRole == excluded {
		w.tagNamed("as", fieldsNote, func() { w.value(state.plan, state.root) })
	} else {
		w.value(state.plan, state.root)
	}
	w.finish()
}

// finish moves the output to w.chunks, and prepends the header line if the output has tags.
func (w *writer) finish() {
	body := append(w.chunks, w.out)
	if w.chunks = body; !w.marked || w.err != nil {
		return
	}
	w.chunks, w.out = nil, fmt.Appendf(nil, "%s%d", markPrefix, formVersion)
	if len(w.shared) > 0 {
		w.add(`,"shared":[`)
		// Writing a shared object may append more objects to the list.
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

// load restores a snapshot. The state must still have its initial values.
func (k *keeper) load(saved []byte) error {
	if bytes.HasPrefix(saved, []byte(markPrefix)) && k.firstSaved != nil &&
		bytes.Contains(saved, []byte("\n"+fieldsPrefix)) {
		fmt.Println("WARN the state is restored without UnmarshalJSON, which would not restore it exactly; " +
			"use a Migrate method for migrations")
	}
	if err := k.checkStrings(saved); err != nil {
		return err
	}
	return k.read(saved)
}

func (k *keeper) read(saved []byte) error {
	r := reader{scanner: scanner{limit: maxStateDepth}, state: k, maxRole: private, loader: &loader{}}
	root := k.reference()
	r.root = sharedObject{plan: root.plan, holder: unsafe.Pointer(&root.first)}
	mark, state := cutMark(saved)
	if r.marked = mark != nil || k.isRow; mark != nil {
		r.readFrom(mark, r.mark)
		if bytes.HasPrefix(state, []byte(fieldsPrefix)) {
			r.maxRole = excluded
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
	r.readDeferred(0)
	return r.err.asError()
}

// cutMark splits a snapshot into its header line and its state, which may be in either order. mark is nil for plain
// JSON.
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
