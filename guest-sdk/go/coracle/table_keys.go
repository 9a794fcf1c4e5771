package coracle

// Encodes table and index keys so that byte order matches value order. A key is a sequence of parts, one for each
// value. See docs/reference/contract-tables.md for the format.

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unsafe"
)

const (
	nullPart byte = iota + 1
	falsePart
	truePart
	negativePart
	naturalPart
	bytesPart
	stringPart

	// beyondParts sorts after every encoded part.
	beyondParts      = "\xff"
	endOfText        = "\x00\x01"
	integerPartBytes = 9
	// usualKeyBytes is the initial capacity of the buffer for a key.
	usualKeyBytes = 32
	// yearBias is added to a negative year, so that earlier years sort first.
	yearBias = 1_000_000_000_000
)

// partKind returns the catalog's name for a key type, or "" if the type cannot be part of a key.
func partKind(t reflect.Type) string {
	switch kind := t.Kind(); {
	case kind == reflect.Bool:
		return "boolean"
	case kind >= reflect.Int && kind <= reflect.Uint64:
		return "integer"
	case kind == reflect.String:
		return "string"
	case (kind == reflect.Slice || kind == reflect.Array) && t.Elem() == reflect.TypeFor[byte]():
		return "bytes"
	}
	return ""
}

// partsOf returns the fields of a struct, which is a tuple, or else the key itself.
func partsOf(key reflect.Value) (parts []reflect.Value) {
	if key.Kind() != reflect.Struct {
		return []reflect.Value{key}
	}
	for at := range key.NumField() {
		parts = append(parts, key.Field(at))
	}
	return parts
}

func appendPart(list []byte, v reflect.Value) []byte {
	switch {
	case v.Kind() == reflect.Bool && v.Bool():
		return append(list, truePart)
	case v.Kind() == reflect.Bool:
		return append(list, falsePart)
	case v.CanInt() && v.Int() < 0:
		return binary.BigEndian.AppendUint64(append(list, negativePart), uint64(v.Int()))
	case v.CanInt():
		return binary.BigEndian.AppendUint64(append(list, naturalPart), uint64(v.Int()))
	case v.CanUint():
		return binary.BigEndian.AppendUint64(append(list, naturalPart), v.Uint())
	case v.Kind() == reflect.String:
		return appendTextPart(list, stringPart, v.String())
	}
	text := make([]byte, v.Len())
	reflect.Copy(reflect.ValueOf(text), v)
	return appendTextPart(list, bytesPart, view(text))
}

func appendTextPart(list []byte, kind byte, text string) []byte {
	if strings.IndexByte(text, 0) >= 0 {
		text = strings.ReplaceAll(text, "\x00", "\x00\xff")
	}
	return append(append(append(list, kind), text...), endOfText...)
}

// appendFieldPart appends the key part for a value's JSON. It returns nil if the value cannot be indexed.
func appendFieldPart(list []byte, p *plan, at unsafe.Pointer) []byte {
	switch {
	case p.kind == kindPointer && target(at) != nil:
		return appendFieldPart(list, p.elem, target(at))
	case !p.paired && p.kind == kindString:
		return appendTextPart(list, stringPart, *(*string)(at))
	case !p.paired && (p.kind == kindBool || p.kind == kindInt || p.kind == kindUint):
		return appendPart(list, p.value(at))
	}
	text := appendValue(nil, p, at)
	switch text[0] {
	case 'n':
		return append(list, nullPart)
	case 'f', 't':
		return appendPart(list, reflect.ValueOf(text[0] == 't'))
	case '"':
		return appendTextPart(list, stringPart, view((&scanner{text: text}).quoted()))
	}
	if number, err := strconv.ParseInt(view(text), 10, 64); err == nil {
		return appendPart(list, reflect.ValueOf(number))
	}
	if number, err := strconv.ParseUint(view(text), 10, 64); err == nil {
		return appendPart(list, reflect.ValueOf(number))
	}
	return nil
}

// isPlainTime is false for a time with methods of its own, which may save less than its instant.
func (p *plan) isPlainTime() bool { return p.kind == kindTime && p.methods == (methods{}) }

// instantAt returns the time in a time.Time, or in any value that is encoded as a timestamp.
func instantAt(p *plan, at unsafe.Pointer) (instant time.Time, isTime bool) {
	switch {
	case p.kind == kindPointer && target(at) != nil:
		return instantAt(p.elem, target(at))
	case p.isPlainTime():
		return *(*time.Time)(at), true
	}
	part, _ := cutPart(view(appendFieldPart(nil, p, at)))
	text, isText := part.(string)
	if !isText {
		return time.Time{}, false
	}
	instant, failure := new(reader).parseTime(text)
	return instant, failure == nil
}

// formatInstant formats a time in UTC so that the strings sort chronologically.
func formatInstant(instant time.Time) string {
	// A year has at most 12 digits. A minus sign sorts before all digits, and a colon after them.
	const rest = "-01-02T15:04:05.000000000Z"
	instant = instant.UTC()
	switch year := int64(instant.Year()); {
	case year < 0:
		return fmt.Sprintf("-%012d%s", yearBias+year, instant.Format(rest))
	case year > 9999:
		return fmt.Sprintf(":%012d%s", year, instant.Format(rest))
	}
	return instant.Format("2006" + rest)
}

// cutPart decodes the first part of a key. value is nil for null and for an invalid part.
func cutPart(key string) (value any, rest string) {
	switch {
	case key == "":
		return nil, ""
	case key[0] == falsePart || key[0] == truePart:
		return key[0] == truePart, key[1:]
	case key[0] == bytesPart || key[0] == stringPart:
		text, rest, _ := strings.Cut(key[1:], endOfText)
		if text = strings.ReplaceAll(text, "\x00\xff", "\x00"); key[0] == bytesPart {
			return []byte(text), rest
		}
		return text, rest
	case (key[0] == negativePart || key[0] == naturalPart) && len(key) >= integerPartBytes:
		number := binary.BigEndian.Uint64([]byte(key[1:integerPartBytes]))
		if key[0] == negativePart || int64(number) >= 0 {
			return int64(number), key[integerPartBytes:]
		}
		return number, key[integerPartBytes:]
	}
	return nil, key[1:]
}

// skipPart returns what follows the first part of a valid key.
func skipPart(key string) string {
	switch key[0] {
	case bytesPart, stringPart:
		return key[strings.Index(key, endOfText)+len(endOfText):]
	case negativePart, naturalPart:
		return key[integerPartBytes:]
	}
	return key[1:]
}

// showKey formats an encoded key for an error message.
func showKey(key string) string {
	var shown []string
	for key != "" {
		var value any
		switch value, key = cutPart(key); value.(type) {
		case string, []byte:
			shown = append(shown, fmt.Sprintf("%.*q", maxShown, value))
		default:
			shown = append(shown, fmt.Sprint(value))
		}
	}
	return strings.Join(shown, ", ")
}
