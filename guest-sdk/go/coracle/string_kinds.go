package coracle

// Records which strings of a snapshot are text and which are the base64 of bytes, because their JSON is the same. The
// record is trailing whitespace (docs/reference/state-form.md), because released SDKs reject other additions.

import (
	"bytes"
	"hash/crc32"
	"slices"
	"strings"
)

// maxExaminedTypes limits the search for strings, which begins with the outermost types.
const maxExaminedTypes = 4096

// A stringPlace is a path in the state, such as ".users[].key", at which JSON has a string.
type stringPlace struct {
	path string
	// steps are the parts of the path that appear in the JSON.
	steps   []string
	isBytes bool
}

func (s stringPlace) kind() string {
	if s.isBytes {
		return "bytes"
	}
	return "text"
}

func (s stringPlace) appendMark(out []byte) []byte {
	checksum := crc32.ChecksumIEEE([]byte(s.kind() + " " + s.path))
	for bit := 31; bit >= 0; bit-- {
		out = append(out, " \t"[checksum>>bit&1])
	}
	return append(out, '\r')
}

// stringPlaces skips the types that decode themselves, because such a type may convert its earlier form.
func stringPlaces(root *plan, includesRows bool) (places []stringPlace) {
	type part struct {
		path  string
		steps []string
		plan  *plan
		outer []*plan
	}
	parts := []part{{plan: root}}
	for at := 0; at < min(len(parts), maxExaminedTypes); at++ {
		path, steps, p, outer := parts[at].path, parts[at].steps, parts[at].plan, parts[at].outer
		add := func(inner *plan, more ...string) {
			next := part{path + strings.Join(more, ""), steps, inner, append(slices.Clip(outer), p)}
			if !p.wraps(true) {
				next.steps = slices.Concat(steps, more)
			}
			if !slices.Contains(outer, inner) {
				parts = append(parts, next)
			}
		}
		switch {
		case p.paired || p.readsOnly:
		case p.isBytes || p.kind == kindString || p.kind == kindInterface:
			places = append(places, stringPlace{path, steps, p.isBytes})
		case p.kind == kindPointer:
			add(p.elem)
		case p.kind == kindSlice || p.kind == kindArray || p.kind == kindMap:
			add(p.elem, "[]")
		case p.kind == kindStruct:
			for _, f := range p.all {
				if f.role != excluded && !f.isStored {
					add(f.plan, "."+f.name)
				} else if f.row != nil && includesRows {
					add(f.row, "."+f.name, "[]")
				}
			}
		}
	}
	return places
}

// stringMarks returns the end of the snapshot from which another build restores the machine.
func (k *keeper) stringMarks() (marks []byte) {
	for _, place := range stringPlaces(k.plan, false) {
		marks = place.appendMark(marks)
	}
	return marks
}

// checkStrings refuses a snapshot whose marks contradict the types of this build.
func (k *keeper) checkStrings(saved []byte) error {
	marks := saved[len(bytes.TrimRight(saved, " \t\r")):]
	// A table may take over the entries of a saved map.
	for _, place := range stringPlaces(k.plan, true) {
		former := stringPlace{path: place.path, isBytes: !place.isBytes}
		if !bytes.Contains(marks, former.appendMark(nil)) || bytes.Contains(marks, place.appendMark(nil)) {
			continue
		}
		mark, state := cutMark(saved)
		r := reader{scanner: scanner{text: state, limit: maxStateDepth}, marked: mark != nil}
		if r.mayHaveString(place.steps) || r.err != nil {
			return faultf("%s was saved as %s, but would now be read as %s; restore its type, or give the field "+
				"another name in JSON and let a method Migrate take the old field",
				strings.TrimPrefix(place.path, "."), former.kind(), place.kind())
		}
	}
	return nil
}

// mayHaveString reports whether the next value may have a string at a place, and otherwise consumes the value. The
// empty string is the same in both kinds. Any tag except that of bytes may hide a string.
func (r *reader) mayHaveString(steps []string) bool {
	switch c, tag := r.peek(), r.nextTag(); {
	case tag != "" && tag != "bytes":
		return true
	case c == '"':
		return len(r.quoted()) > 0
	case tag != "" || len(steps) == 0 || c != '[' && c != '{':
		r.skip()
	case c == '[':
		r.enter('[')
		for n := 0; r.more(']', n); n++ {
			if r.mayHaveString(steps[1:]) {
				return true
			}
		}
	default:
		r.enter('{')
		for n := 0; r.more('}', n); n++ {
			if name := r.name(); steps[0] != "[]" && steps[0][1:] != string(name) {
				r.skip()
			} else if r.mayHaveString(steps[1:]) {
				return true
			}
		}
	}
	return false
}
