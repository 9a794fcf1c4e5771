package coracle

// Chooses the encoding of an indexed field, so that times, decimals and enums sort in their natural order.

import (
	"bytes"
	"encoding/base64"
	"reflect"
	"slices"
	"time"
	"unsafe"
)

type fieldOrder uint8

const (
	byJSON fieldOrder = iota
	// byInstant applies to every value that is written in the format of RFC 3339.
	byInstant
	// byUnderlyingValue applies to an integer or a time that marshals itself as text with another order.
	byUnderlyingValue
	byDecimal
	// byBytes applies to a byte slice, whose base64 text has another order.
	byBytes
)

type indexedField struct {
	*field
	// base is the field's type without pointers.
	base *plan
	// kind is the field's JSON type, or "" if that is unknown.
	kind  string
	order fieldOrder
}

func indexedFieldOf(f *field, kind string) indexedField {
	p, order := f.plan, byJSON
	for p.kind == kindPointer {
		p = p.elem
	}
	switch {
	case formatOf(p) == "decimal":
		order = byDecimal
	case formatOf(p) == "byte":
		order = byBytes
	case p.paired && isInteger(p) && !isDate(p):
		order = byUnderlyingValue
	case (p.paired || p.kind == kindHook) && isOnlyTime(p.typ):
		if !sortsChronologically(p) {
			order = byUnderlyingValue
		}
	case p.kind == kindInterface, (kind == "" || kind == "string") && containsTime(p) && !isDate(p):
		order = byInstant
	case (p.paired || p.kind == kindHook) && (parsesDecimals(p) || parsesCoarseDecimals(p)):
		order = byDecimal
	}
	return indexedField{f, p, kind, order}
}

func formatOf(p *plan) any { return schemaBuilder{isRow: true}.shape(p)["format"] }

// encoding identifies the format of the entries. Release 0.3.0 also writes "go" and "go-2".
func (x *tableIndex) encoding() string {
	if slices.ContainsFunc(x.fields, func(f indexedField) bool {
		return f.order == byDecimal && formatOf(f.base) != "decimal" && !parsesDecimals(f.base)
	}) {
		return "go-6"
	}
	if slices.ContainsFunc(x.fields, func(f indexedField) bool {
		return f.order == byBytes || f.order == byDecimal && formatOf(f.base) != "decimal"
	}) {
		return "go-5"
	}
	if slices.ContainsFunc(x.fields, func(f indexedField) bool { return f.order == byDecimal }) {
		return "go-4"
	}
	encoding := sdkName
	for _, f := range x.fields {
		if f.base.isPlainTime() {
			encoding = "go-2"
		} else if f.order != byJSON {
			return "go-3"
		}
	}
	return encoding
}

func isInteger(p *plan) bool { return p.kind == kindInt || p.kind == kindUint }

// isOnlyTime reports whether a type has the memory layout of time.Time.
func isOnlyTime(t reflect.Type) bool {
	return underlyingKind(t) == kindTime ||
		t.Kind() == reflect.Struct && t.NumField() == 1 && isOnlyTime(t.Field(0).Type)
}

func containsTime(p *plan) bool {
	isTime := func(f *field) bool { return isOnlyTime(pointee(f.plan.typ)) }
	return isOnlyTime(p.typ) || slices.ContainsFunc(p.all, isTime) ||
		p.kind == kindHook && isOnlyTime(pointee(p.elem.typ))
}

// sortsChronologically tests the format of a time type with samples. An ISO date passes, and so remains a text that
// callers can compare with their own texts.
func sortsChronologically(p *plan) bool {
	// The type's methods may reject a sample. The underlying value has the right order in any case.
	defer func() { _ = recover() }()
	start := time.Date(2029, 9, 9, 9, 0, 0, 0, time.UTC)
	storedForm := func(sample time.Time) (part []byte, stored time.Time) {
		text := appendValue(nil, p, unsafe.Pointer(&sample))
		if failure := readCommand(p, unsafe.Pointer(&stored), text); failure != nil {
			panic(failure)
		}
		return appendFieldPart(nil, p, unsafe.Pointer(&sample)), stored
	}
	firstPart, first := storedForm(start)
	for _, sample := range []time.Time{
		start.In(time.FixedZone("", 3600)), start.Add(time.Second / 2), start.Add(4 * time.Hour),
		start.AddDate(0, 0, 1), start.AddDate(0, 1, -1), start.AddDate(1, -1, 0), start.AddDate(-30, 0, 0),
	} {
		if part, stored := storedForm(sample); bytes.Compare(part, firstPart) != stored.Compare(first) {
			return false
		}
	}
	return true
}

// accepts reports whether a caller may search the field for a part of this kind.
func (f indexedField) accepts(kind string) bool {
	return f.kind == "" || f.kind == kind || f.order == byUnderlyingValue && kind == partKind(f.base.typ) ||
		f.order == byBytes && kind == "bytes"
}

// appendPart appends the part for a stored or sought value, or returns nil if an index cannot have the value.
func (f indexedField) appendPart(list []byte, p *plan, at unsafe.Pointer) []byte {
	if f.order == byJSON {
		return appendFieldPart(list, p, at)
	}
	if f.order == byBytes {
		part, _ := cutPart(view(appendFieldPart(nil, p, at)))
		text, isText := part.(string)
		if data, err := base64.StdEncoding.DecodeString(text); isText && err == nil {
			return appendTextPart(list, bytesPart, view(data))
		}
		return appendFieldPart(list, p, at)
	}
	if f.order == byDecimal {
		if text := sortableDecimal(view(bytes.Trim(appendValue(nil, p, at), `"`))); text != "" {
			return appendTextPart(list, stringPart, text)
		}
		return appendFieldPart(list, p, at)
	}
	if f.order == byUnderlyingValue && !p.isPlainTime() {
		// Reading the text back removes what the row does not store, such as fractions of a second.
		text := appendValue(nil, p, at)
		if part := f.underlyingPart(text); part != nil {
			return append(list, part...)
		}
		if p == f.base && isInteger(p) && text[0] == '"' {
			// A bound may be a constant that has no name.
			return appendPart(list, p.value(at))
		}
	}
	if !isInteger(f.base) {
		if instant, isTime := instantAt(p, at); isTime {
			return appendTextPart(list, stringPart, formatInstant(instant))
		}
	}
	return appendFieldPart(list, p, at)
}

// underlyingPart encodes the integer or time that a JSON string stands for, or returns nil.
func (f indexedField) underlyingPart(text []byte) []byte {
	// Unlike an argument, a stored value need not be in the list given to Enum.
	r, value := reader{scanner: scanner{text: text, limit: maxCommandDepth}}, f.base.allocate()
	if r.peek() != '"' {
		return nil
	}
	switch r.anyValue(f.base, value); {
	case r.err != nil:
		return nil
	case isInteger(f.base):
		return appendPart(nil, f.base.value(value))
	}
	return appendTextPart(nil, stringPart, formatInstant(*(*time.Time)(value)))
}
