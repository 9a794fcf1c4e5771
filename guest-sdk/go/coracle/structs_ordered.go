package coracle

// Fast paths for the members of a struct that appear in their declared order. Calls are expensive in Go's WebAssembly,
// so one loop handles the common scalars. Every other spelling, and every error, is left to the general code.

import (
	"strconv"
	"unsafe"
)

// maxSafeDigits is the number of digits that always fit in an int64.
const maxSafeDigits = 18

// An orderedField is a public field that is always written under its plain name.
type orderedField struct {
	*field
	// lead is the label, preceded by a comma unless the field is the first.
	lead string
	// scalar is kindBool, kindString, kindInt for 64 bits, or kindNone for a value that needs the general code.
	scalar kind
}

// orderedFields returns the longest prefix of the fields that the fast paths handle.
func orderedFields(fields []*field) (ordered []orderedField) {
	comma := ""
	for _, f := range fields {
		p := f.plan
		if f.role != public || f.quoted || f.name[0] == tagPrefix[0] || p.kind == kindTable {
			break
		}
		scalar := kindNone
		isInt64 := p.kind == kindInt && p.size == 8 && p.typ != durationType
		if (p.kind == kindBool || p.kind == kindString || isInt64) && p.methods == (methods{}) && p.enum == nil {
			scalar = p.kind
		}
		ordered, comma = append(ordered, orderedField{f, comma + f.label, scalar}), ","
	}
	return ordered
}

// orderedMembers reads the first members of an object while they are in order, and returns their number.
func (r *reader) orderedMembers(fields []orderedField, base unsafe.Pointer) int {
	text := view(r.text)
	for n := range fields {
		f := &fields[n]
		begin := r.pos + len(f.lead)
		if begin >= len(text) || text[r.pos:begin] != f.lead {
			return n
		}
		at, rest, size := unsafe.Add(base, f.offset), text[begin:], 0
		switch {
		case f.scalar == kindString && rest[0] == '"':
			if end := 1 + plainLength(rest[1:]); end < len(rest) && rest[end] == '"' {
				if size = end + 1; r.borrows {
					*(*string)(at) = rest[1:end]
				} else {
					*(*string)(at) = string(r.text[begin+1 : begin+end])
				}
			}
		case f.scalar == kindInt:
			number, end := int64(0), 0
			for ; end < len(rest) && rest[end]-'0' < 10; end++ {
				number = 10*number + int64(rest[end]-'0')
			}
			isWellFormed := end == 1 || end > 1 && end <= maxSafeDigits && rest[0] != '0'
			if isWellFormed && end < len(rest) && (rest[end] == ',' || rest[end] == '}') {
				*(*int64)(at), size = number, end
			}
		case f.scalar == kindBool && len(rest) >= len("false"):
			if rest[:len("true")] == "true" {
				*(*bool)(at), size = true, len("true")
			} else if rest[:len("false")] == "false" {
				*(*bool)(at), size = false, len("false")
			}
		}
		if r.pos = begin + size; size == 0 {
			if r.value(f.plan, at); r.err != nil {
				r.err.inMember([]byte(f.name))
				return n
			}
		}
	}
	return len(fields)
}

// orderedMembers writes the first members of an object, and returns their number.
func (w *writer) orderedMembers(fields []orderedField, base unsafe.Pointer) int {
	out := w.out
	for n := range fields {
		f := &fields[n]
		// The general code divides a state into chunks.
		if f.omitEmpty || f.omitZero || w.pass != plainPass && len(out) >= fullChunkBytes {
			w.out = out
			return n
		}
		out = append(out, f.lead...)
		switch at := unsafe.Add(base, f.offset); {
		case f.scalar == kindString && plainLength(*(*string)(at)) == len(*(*string)(at)):
			out = append(append(append(out, '"'), *(*string)(at)...), '"')
		case f.scalar == kindInt:
			out = strconv.AppendInt(out, *(*int64)(at), 10)
		case f.scalar == kindBool:
			out = strconv.AppendBool(out, *(*bool)(at))
		default:
			w.out = out
			if w.value(f.plan, at); w.err != nil {
				w.err.inField(f.name)
				return n + 1
			}
			out = w.out
		}
	}
	w.out = out
	return len(fields)
}

// plainLength returns the length of the longest prefix that is ASCII and needs no escapes.
func plainLength(text string) (length int) {
	for length < len(text) && isPlainByte[text[length]] {
		length++
	}
	return length
}

var isPlainByte = func() (plain [256]bool) {
	for c := ' '; c < 0x80; c++ {
		plain[c] = c != '"' && c != '\\'
	}
	return plain
}()
