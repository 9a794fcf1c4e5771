package coracle

// Preserves aliasing in snapshots. A pointer, map or slice that occurs twice is written as a `~#ref` tag. A reference
// into the interior of another object is written as a `~#part` tag.

import (
	"cmp"
	"reflect"
	"slices"
	"strconv"
	"unsafe"
)

const (
	// hoistDepth is the depth beyond which graphPass moves objects to the shared list, to limit the nesting of the
	// JSON.
	hoistDepth = 100
	// sortKeyDepth is the maximum number of references that sortKey follows.
	sortKeyDepth = 4
	// pageBytes is the amount of memory that one bitmap in claims covers.
	pageBytes = 1 << 14
	// maxListedClaims is the number of claims up to which a list is faster than pages.
	maxListedClaims = 8
)

// graph records which objects of a state a writer has visited, and which are shared.
type graph struct {
	// claims is the memory visited so far, and twice is the memory visited more than once.
	claims, twice claims
	// needsGraph is true if an object is shared or too deeply nested, so that treePass cannot write the state.
	needsGraph bool
	// reached contains every reference that surveyPass has found. unvisited contains those not yet followed.
	reached, unvisited referenceStack
	places             map[region]*place
	// shared becomes the `shared` list in the snapshot's header line.
	shared []*place
	hops   int
}

// A reference is a copy of a pointer, a map or a slice.
type reference struct {
	sliceHeader
	plan *plan
}

// A referenceStack is a stack stored in chunks. A single growing slice would leave five times its size as garbage.
type referenceStack [][]reference

const stackChunkItems = 1024

func (p *referenceStack) push(ref reference) {
	if len(*p) == 0 || len((*p)[len(*p)-1]) == stackChunkItems {
		*p = append(*p, make([]reference, 0, stackChunkItems))
	}
	last := &(*p)[len(*p)-1]
	*last = append(*last, ref)
}

func (p *referenceStack) pop() (ref reference, found bool) {
	for ; len(*p) > 0; *p = (*p)[:len(*p)-1] {
		if last := &(*p)[len(*p)-1]; len(*last) > 0 {
			ref, *last = (*last)[len(*last)-1], (*last)[:len(*last)-1]
			return ref, true
		}
	}
	return ref, false
}

// A region identifies an object. Two references have equal regions if they refer to the same object.
type region struct {
	first  unsafe.Pointer
	length int
	// elem is nil for a map.
	elem *plan
}

// A place is a shared object, which is written once and referenced by number.
type place struct {
	reference
	// number is the object's 1-based position in graph.shared, or 0 if not yet assigned.
	number int
	isRoot bool
	// container is the object that contains this object, or nil.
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

// claims is a set of visited memory addresses, with one bit for each byte.
type claims struct {
	// few lists the first ranges while they are disjoint, so that a small row needs no bitmap.
	few      [][2]uintptr
	pages    map[uintptr]*[pageBytes / 64]uint64
	last     *[pageBytes / 64]uint64
	lastPage uintptr
}

// claim adds a range to the set. It reports whether any byte was already present, and whether any byte was new.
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

// touches reports whether any byte of a range is in the set.
func (c *claims) touches(begin, end uintptr) bool {
	if c.pages == nil {
		overlaps := func(piece [2]uintptr) bool { return max(begin, piece[0]) < min(end, piece[1]) }
		return slices.ContainsFunc(c.few, overlaps)
	}
	for begin < end {
		count := min(end-begin, 64-begin%64)
		if page := c.pages[begin/pageBytes]; page != nil &&
			page[begin%pageBytes/64]&(^uint64(0)>>(64-count)<<(begin%64)) != 0 {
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
	if w.pass != plainPass && !w.writesInline(referenceAt(p, at)) {
		return
	}
	if w.hops++; w.hops > 2*maxDepth {
		w.needsGraph = true
		w.fail("nested more than %d deep, or a cycle", maxDepth)
	} else if p.kind == kindPointer {
		w.pointerTarget(p, at)
	} else {
		w.contents(p, at)
	}
	w.hops--
}

// writesInline reports whether the caller should write the object here. If not, it writes a reference or placeholder.
func (w *writer) writesInline(ref reference) bool {
	if ref.size() == 0 || ref.first == nil {
		return true
	}
	switch w.pass {
	case treePass:
		if taken, _ := w.claims.claim(ref.begin(), ref.end()); taken {
			w.needsGraph = true
			w.fail("is shared")
		}
		return w.err == nil
	case surveyPass:
		w.recordReference(ref)
		return false
	case sortKeyPass:
		if place := w.places[ref.region()]; place != nil && place.number > 0 {
			w.add("#" + strconv.Itoa(place.number))
		} else if ref.plan.kind == kindPointer && w.hops < sortKeyDepth || ref.plan.isBytes {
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

// canInline reports whether the fields of an embedded pointer's target can be written in the enclosing object.
func (w *writer) canInline(f *field, at unsafe.Pointer) bool {
	ref := referenceAt(f.plan, at)
	switch {
	case w.pass == plainPass:
		return true
	case len(f.inner) == 0 || w.pass == surveyPass || w.pass == sortKeyPass:
		return false
	case w.pass == treePass:
		return w.writesInline(ref)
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

// sortKey returns a string by which to sort a value. The string does not depend on memory addresses.
func (w *writer) sortKey(p *plan, at unsafe.Pointer) string {
	keyWriter := writer{pass: sortKeyPass, maxRole: w.maxRole, state: w.state, graph: graph{places: w.places}}
	keyWriter.value(p, at)
	return string(keyWriter.out)
}

func (w *writer) recordReference(ref reference) {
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

// survey finds the shared objects of a state. It ignores errors, which the following pass reports with their paths.
func survey(state *keeper, maxRole role) map[region]*place {
	w := writer{pass: surveyPass, maxRole: maxRole, state: state}
	root := state.reference()
	w.recordReference(root)
	for next, found := w.unvisited.pop(); found; next, found = w.unvisited.pop() {
		w.out, w.err, w.depth = w.out[:0], nil, 0
		w.contents(next.plan, unsafe.Pointer(&next.sliceHeader))
	}
	places := map[region]*place{root.region(): {reference: root, isRoot: true}}
	for at, piece := range w.reached {
		w.reached[at] = slices.DeleteFunc(piece, func(ref reference) bool {
			return !w.twice.touches(ref.begin(), ref.end())
		})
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

// placeTogether assigns places to overlapping references. The container is the outermost reference, or a new slice that
// spans them all.
func placeTogether(refs []reference, end uintptr, places map[region]*place) {
	whole := refs[0]
	for _, ref := range refs[1:] {
		if isOuter(ref, whole, places) {
			whole = ref
		}
	}
	if begin := refs[0].begin(); whole.size() != end-begin && whole.plan.kind == kindSlice &&
		(end-begin)%whole.plan.elem.size == 0 {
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

// isOuter reports whether a is a better choice than b as the container of both.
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

// part writes a `~#part` tag: the object's container, the container's type, and the path to the object.
func (w *writer) part(object *place) {
	container := object.container
	steps, found := stepsTo(container.plan, object.begin()-container.begin(), object.plan.elem.typ, object.length,
		w.maxRole)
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

// stepsTo formats the path from the target of a pointer or slice to the elem at an offset. If length is not negative,
// the path ends at a subslice of that length.
func stepsTo(from *plan, offset uintptr, elem reflect.Type, length int, maxRole role) (steps string, found bool) {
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
			if !found || describeField(declared).role == excluded && maxRole != excluded {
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

// stepName returns a field's JSON name, or its Go name after a dot if an earlier field has the same JSON name.
func stepName(t reflect.Type, declared reflect.StructField) string {
	name := describeField(declared).name
	first, _ := findField(t, func(f reflect.StructField) bool { return describeField(f).name == name })
	if first.Name != declared.Name {
		return "." + declared.Name
	}
	return name
}
