package coracle

// What is reached in two ways. A pointer, a map or a slice that is there twice becomes a `~#ref`; one that leads into the inside
// of something else becomes a `~#part`.

import (
	"cmp"
	"reflect"
	"slices"
	"strconv"
	"unsafe"
)

const (
	// hoistDepth is where a state that has shared objects, or is too deep for JSON, goes on in one of them.
	hoistDepth = 100
	// sketchDepth is how far a sketch follows pointers.
	sketchDepth = 4
	// pageBytes is how much memory one page of claims stands for.
	pageBytes = 1 << 14
	// maxListedClaims is the number of claims up to which a list is faster than pages.
	maxListedClaims = 8
)

// graph is what a writer knows about the objects of a state.
type graph struct {
	// twice has what was claimed more than once.
	claims, twice claims
	// tangled: something is reached twice, or lies too deep.
	tangled bool
	// reached has what a survey has met; unvisited are those of them that it has yet to look into.
	reached, unvisited pile
	places             map[region]*place
	// shared is the list of that name in the mark.
	shared []*place
	hops   int
}

// A reference is a copy of a pointer, a map or a slice.
type reference struct {
	sliceHeader
	plan *plan
}

// A pile is a list in pieces. One that is copied whenever it grows would leave five times its size behind.
type pile [][]reference

const pileItems = 1024

func (p *pile) push(ref reference) {
	if len(*p) == 0 || len((*p)[len(*p)-1]) == pileItems {
		*p = append(*p, make([]reference, 0, pileItems))
	}
	last := &(*p)[len(*p)-1]
	*last = append(*last, ref)
}

func (p *pile) pop() (ref reference, found bool) {
	for ; len(*p) > 0; *p = (*p)[:len(*p)-1] {
		if last := &(*p)[len(*p)-1]; len(*last) > 0 {
			ref, *last = (*last)[len(*last)-1], (*last)[:len(*last)-1]
			return ref, true
		}
	}
	return ref, false
}

// A region is the same for two references if they are one object.
type region struct {
	first  unsafe.Pointer
	length int
	// elem is nil for a map.
	elem *plan
}

// A place is an object that is written once.
type place struct {
	reference
	// number is its index in shared, from 1 on; or 0 so far.
	number int
	isRoot bool
	// container has this object as a part.
	container *place
}

func referenceAt(p *plan, at unsafe.Pointer) reference {
	ref := reference{sliceHeader{first: target(at), length: -1}, p}
	if p.kind == kindSlice {
		ref.length = (*sliceHeader)(at).length
		ref.capacity = ref.length
	}
	return ref
}

func (ref reference) region() region {
	if ref.plan.kind == kindMap {
		return region{first: ref.first}
	}
	return region{ref.first, ref.length, ref.plan.elem}
}

func (ref reference) begin() uintptr { return uintptr(ref.first) }

func (ref reference) end() uintptr { return ref.begin() + ref.size() }

func (ref reference) size() uintptr {
	switch ref.plan.kind {
	case kindMap:
		return 1
	case kindSlice:
		return uintptr(ref.length) * ref.plan.elem.size
	}
	return ref.plan.elem.size
}

// claims has a bit for each byte of memory that was met.
type claims struct {
	// few has the first pieces while they are disjoint, so that a row needs no page.
	few      [][2]uintptr
	pages    map[uintptr]*[pageBytes / 64]uint64
	last     *[pageBytes / 64]uint64
	lastPage uintptr
}

// claim takes a piece of memory, and tells whether some of it was taken, and some of it was free.
func (c *claims) claim(begin, end uintptr) (taken, free bool) {
	if c.pages == nil {
		if len(c.few) < maxListedClaims && !c.touches(begin, end) {
			c.few = append(c.few, [2]uintptr{begin, end})
			return false, begin < end
		}
		c.pages = map[uintptr]*[pageBytes / 64]uint64{}
		for _, piece := range c.few {
			c.claim(piece[0], piece[1])
		}
	}
	for begin < end {
		if page := begin / pageBytes; c.last == nil || page != c.lastPage {
			if c.last, c.lastPage = c.pages[page], page; c.last == nil {
				c.last = new([pageBytes / 64]uint64)
				c.pages[page] = c.last
			}
		}
		count := min(end-begin, 64-begin%64)
		word, bits := &c.last[begin%pageBytes/64], ^uint64(0)>>(64-count)<<(begin%64)
		taken, free = taken || *word&bits != 0, free || ^*word&bits != 0
		*word |= bits
		begin += count
	}
	return taken, free
}

// touches tells whether some of a piece of memory is taken.
func (c *claims) touches(begin, end uintptr) bool {
	if c.pages == nil {
		overlaps := func(piece [2]uintptr) bool { return max(begin, piece[0]) < min(end, piece[1]) }
		return slices.ContainsFunc(c.few, overlaps)
	}
	for begin < end {
		count := min(end-begin, 64-begin%64)
		if page := c.pages[begin/pageBytes]; page != nil && page[begin%pageBytes/64]&(^uint64(0)>>(64-count)<<(begin%64)) != 0 {
			return true
		}
		begin += count
	}
	return false
}

// reference writes a pointer, a map or a slice.
func (w *writer) reference(p *plan, at unsafe.Pointer) {
	if target(at) == nil && (!w.typed || p.kind == kindPointer) {
		w.add("null")
		return
	}
	if w.pass != answering && !w.standsHere(referenceAt(p, at)) {
		return
	}
	if w.hops++; w.hops > 2*maxDepth {
		w.tangled = true
		w.fail("nested more than %d deep, or a cycle", maxDepth)
	} else if p.kind == kindPointer {
		w.behindPointer(p, at)
	} else {
		w.contents(p, at)
	}
	w.hops--
}

// standsHere tells whether an object is to be written in this place. If not, it has written what stands for it.
func (w *writer) standsHere(ref reference) bool {
	if ref.size() == 0 || ref.first == nil {
		return true
	}
	switch w.pass {
	case hoping:
		if taken, _ := w.claims.claim(ref.begin(), ref.end()); taken {
			w.tangled = true
			w.fail("is shared")
		}
		return w.err == nil
	case surveying:
		w.meet(ref)
		return false
	case sketching:
		if place := w.places[ref.region()]; place != nil && place.number > 0 {
			w.add("#" + strconv.Itoa(place.number))
		} else if ref.plan.kind == kindPointer && w.hops < sketchDepth || ref.plan.isBytes {
			return true
		} else {
			w.add("#")
		}
		return false
	}
	found := w.places[ref.region()]
	isDeep := max(w.depth, w.hops) > hoistDepth && ref.plan.elem.kind >= kindPointer
	switch {
	case found == nil && !isDeep:
		return true
	case found == nil:
		found = &place{reference: ref}
		w.places[ref.region()] = found
	}
	if found.container != nil {
		w.part(found)
	} else {
		w.tag("ref", func() { w.numberOf(found) })
	}
	return false
}

// dissolves tells whether the fields behind an embedded pointer can stand in its place.
func (w *writer) dissolves(f *field, at unsafe.Pointer) bool {
	ref := referenceAt(f.plan, at)
	switch {
	case w.pass == answering:
		return true
	case len(f.inner) == 0 || w.pass == surveying || w.pass == sketching:
		return false
	case w.pass == hoping:
		return w.standsHere(ref)
	}
	return w.places[ref.region()] == nil
}

func (w *writer) numberOf(object *place) {
	if object.isRoot {
		w.add(`"root"`)
		return
	}
	if object.number == 0 {
		w.shared = append(w.shared, object)
		object.number = len(w.shared)
	}
	w.add(strconv.Itoa(object.number - 1))
}

// sketch gives a text to sort by, which is the same wherever the value lies in memory.
func (w *writer) sketch(p *plan, at unsafe.Pointer) string {
	sketcher := writer{pass: sketching, sees: w.sees, state: w.state, graph: graph{places: w.places}}
	sketcher.value(p, at)
	return string(sketcher.out)
}

func (w *writer) meet(ref reference) {
	w.add("0")
	w.reached.push(ref)
	taken, free := w.claims.claim(ref.begin(), ref.end())
	if taken {
		w.twice.claim(ref.begin(), ref.end())
	}
	if free {
		w.unvisited.push(ref)
	}
}

// survey finds the objects of a state that need a place. Faults are left to the pass that writes it, which knows the way to them.
func survey(state *keeper, sees role) map[region]*place {
	w := writer{pass: surveying, sees: sees, state: state}
	root := state.reference()
	w.meet(root)
	for next, found := w.unvisited.pop(); found; next, found = w.unvisited.pop() {
		w.out, w.err, w.depth = w.out[:0], nil, 0
		w.contents(next.plan, unsafe.Pointer(&next.sliceHeader))
	}
	places := map[region]*place{root.region(): {reference: root, isRoot: true}}
	for at, piece := range w.reached {
		w.reached[at] = slices.DeleteFunc(piece, func(ref reference) bool { return !w.twice.touches(ref.begin(), ref.end()) })
	}
	overlapping := slices.Concat(w.reached...)
	w.reached = nil
	slices.SortStableFunc(overlapping, func(a, b reference) int { return cmp.Compare(a.begin(), b.begin()) })
	for left := overlapping; len(left) > 0; {
		count, end := 1, left[0].end()
		for ; count < len(left) && left[count].begin() < end; count++ {
			end = max(end, left[count].end())
		}
		if count > 1 {
			placeTogether(left[:count], end, places)
		}
		left = left[count:]
	}
	return places
}

// placeTogether gives places to references that overlap. One of them has the others as parts; or else a slice does that spans them.
func placeTogether(refs []reference, end uintptr, places map[region]*place) {
	whole := refs[0]
	for _, ref := range refs[1:] {
		if isOuter(ref, whole, places) {
			whole = ref
		}
	}
	if begin := refs[0].begin(); whole.size() != end-begin && whole.plan.kind == kindSlice && (end-begin)%whole.plan.elem.size == 0 {
		length := int((end - begin) / whole.plan.elem.size)
		whole.sliceHeader = sliceHeader{refs[0].first, length, length}
	}
	container := places[whole.region()]
	if container == nil {
		container = &place{reference: whole}
		places[whole.region()] = container
	}
	for _, ref := range refs {
		if places[ref.region()] == nil {
			places[ref.region()] = &place{reference: ref, container: container}
		}
	}
}

// isOuter tells whether a rather holds b than b holds a.
func isOuter(a, b reference, places map[region]*place) bool {
	switch {
	case a.plan.kind == kindMap || places[b.region()] != nil:
		return false
	case places[a.region()] != nil:
		return true
	case a.plan.elem.size != b.plan.elem.size:
		return a.plan.elem.size > b.plan.elem.size
	case a.plan.elem != b.plan.elem:
		_, holds := stepsTo(a.plan, 0, b.plan.elem.typ, -1, excluded)
		return holds
	case a.plan.kind != b.plan.kind:
		return a.plan.kind == kindSlice
	}
	return a.length > b.length
}

// part writes the container of an object, the type of that, and the steps from there.
func (w *writer) part(object *place) {
	container := object.container
	steps, found := stepsTo(container.plan, object.begin()-container.begin(), object.plan.elem.typ, object.length, w.sees)
	if !found || object.begin() < container.begin() || object.end() > container.end() {
		w.fail("leads into a part of a %v that is not saved by itself; let it have a copy", container.plan.typ)
		return
	}
	w.tag("part", func() {
		w.add("[")
		w.numberOf(container)
		w.out = appendQuoted(append(w.out, ','), container.plan.name)
		w.add(steps + "]")
	})
}

// stepsTo spells the way from where a pointer or a slice leads to the elem at an offset, or to so many of them if length is not
// negative.
func stepsTo(from *plan, offset uintptr, elem reflect.Type, length int, sees role) (steps string, found bool) {
	t := from.typ
	if from.kind == kindPointer {
		t = t.Elem()
	}
	for isItems := from.kind == kindSlice; ; isItems = false {
		switch p := planOf(t); {
		case t == elem && offset == 0 && length < 0 && !isItems:
			return steps, true
		case p.paired || p.kind == kindHook:
			return "", false
		case t.Kind() == reflect.Array || isItems:
			t = t.Elem()
			index := int(offset / t.Size())
			if offset %= t.Size(); t == elem && offset == 0 && length >= 0 {
				return steps + ",[" + strconv.Itoa(index) + "," + strconv.Itoa(index+length) + "]", true
			}
			steps += "," + strconv.Itoa(index)
		case p.kind == kindStruct:
			declared, found := findField(t, func(f reflect.StructField) bool {
				return f.Offset <= offset && offset < f.Offset+f.Type.Size()
			})
			if !found || describeField(declared).role == excluded && sees != excluded {
				return "", false
			}
			steps += "," + string(appendQuoted(nil, stepName(t, declared)))
			t, offset = declared.Type, offset-declared.Offset
		default:
			return "", false
		}
	}
}

func findField(t reflect.Type, fits func(reflect.StructField) bool) (reflect.StructField, bool) {
	for i := range t.NumField() {
		if fits(t.Field(i)) {
			return t.Field(i), true
		}
	}
	return reflect.StructField{}, false
}

// stepName is the name of a field in JSON, or its selector if an earlier field of the struct has that too.
func stepName(t reflect.Type, declared reflect.StructField) string {
	name := describeField(declared).name
	if first, _ := findField(t, func(f reflect.StructField) bool { return describeField(f).name == name }); first.Name != declared.Name {
		return "." + declared.Name
	}
	return name
}
