package coracle

// The types that a key can have, and their conversion to the strings, integers, booleans and bytes that are stored.

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A partEncoding says how one part of a key is stored.
type partEncoding uint8

const (
	asPrimitive partEncoding = iota
	asInstant
	asDateText
	asUUIDText
)

type keyPart struct {
	typ      reflect.Type
	encoding partEncoding
	// kind is the name of the encoding in the catalog, or "" if the type cannot be in a key.
	kind string
}

func isUUID(p *plan) bool {
	return p.kind == kindArray && schemaBuilder{isRow: true}.shape(p)["format"] == "uuid"
}

func keyPartOf(t reflect.Type) keyPart {
	switch p := planOf(t); {
	case isUUID(p):
		return keyPart{t, asUUIDText, "string"}
	case p.isPlainTime():
		return keyPart{t, asInstant, "instant"}
	case t.Kind() == reflect.Struct && isDate(p):
		return keyPart{t, asDateText, "string"}
	}
	return keyPart{t, asPrimitive, partKind(t)}
}

// isDate reports whether a type reads and writes ISO 8601 dates. Go has no standard date type.
func isDate(p *plan) bool {
	// The methods of another type may panic on the sample.
	defer func() { _ = recover() }()
	const sample = `"2031-12-25"`
	at := p.allocate()
	return p.paired && readCommand(p, at, []byte(sample)) == nil && string(appendValue(nil, p, at)) == sample
}

// accepts reports whether a value of a type can be a bound for this part.
func (p keyPart) accepts(t reflect.Type) bool {
	switch p.encoding {
	case asInstant:
		return planOf(t).isPlainTime()
	case asDateText:
		return t == p.typ
	}
	return partKind(t) == partKind(p.typ)
}

func (p keyPart) append(list []byte, v reflect.Value) []byte {
	switch p.encoding {
	case asInstant:
		instant := v.Convert(reflect.TypeFor[time.Time]()).Interface().(time.Time)
		return appendTextPart(list, stringPart, formatInstant(instant))
	case asDateText:
		date := newVariable(p.typ)
		date.value.Set(v)
		return appendFieldPart(list, date.plan, date.at)
	case asUUIDText:
		return appendTextPart(list, stringPart, uuidText(v))
	}
	return appendPart(list, v)
}

// uuidText also formats the first bytes of a UUID, for a bound.
func uuidText(id reflect.Value) string {
	var text []byte
	for at := range id.Len() {
		if at == 4 || at == 6 || at == 8 || at == 10 {
			text = append(text, '-')
		}
		text = hex.AppendEncode(text, []byte{byte(id.Index(at).Uint())})
	}
	return view(text)
}

// decode sets a variable to a stored part, and returns false if the variable's type cannot hold the part.
func (p keyPart) decode(stored any, into reflect.Value) bool {
	text, _ := stored.(string)
	switch p.encoding {
	case asInstant:
		stored = parseInstant(text)
	case asDateText:
		return readCommand(planOf(p.typ), into.Addr().UnsafePointer(), appendAny(nil, stored)) == nil
	case asUUIDText:
		stored, _ = hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	}
	if stored == nil || !reflect.ValueOf(stored).CanConvert(p.typ) {
		return false
	}
	into.Set(reflect.ValueOf(stored).Convert(p.typ))
	return true
}

// parseInstant reverses formatInstant. Any other text gives a time whose encoding differs from the text.
func parseInstant(text string) time.Time {
	if negative, isNegative := strings.CutPrefix(text, "-"); isNegative {
		digits, rest, _ := strings.Cut(negative, "-")
		year, _ := strconv.ParseInt(digits, 10, 64)
		text = fmt.Sprintf("-%04d-%s", yearBias-year, rest)
	}
	instant, _ := parseWideTime(strings.TrimPrefix(text, ":"))
	return instant
}

// A keyType encodes and decodes the keys of one table.
type keyType struct {
	// parts is nil if the type cannot be a key.
	parts   []keyPart
	isTuple bool
}

func keyTypeOf(t reflect.Type) keyType {
	fields := partsOf(reflect.New(t).Elem())
	isPrimitive := !slices.ContainsFunc(fields, func(v reflect.Value) bool {
		return !v.CanSet() || partKind(v.Type()) == ""
	})
	// A struct of primitives is a tuple even if it is a date, so that Scan can select by its first fields.
	if t.Kind() != reflect.Struct || !isPrimitive {
		if part := keyPartOf(t); part.kind != "" {
			return keyType{parts: []keyPart{part}}
		}
	}
	tuple := keyType{isTuple: true}
	for _, field := range fields {
		part := keyPartOf(field.Type())
		if !field.CanSet() || part.kind == "" {
			return keyType{}
		}
		tuple.parts = append(tuple.parts, part)
	}
	return tuple
}

// former returns the encoding of release 0.3.0, which stored a UUID as bytes.
func (k keyType) former() (earlier keyType, differs bool) {
	earlier = keyType{slices.Clone(k.parts), k.isTuple}
	for at, part := range k.parts {
		if part.encoding == asUUIDText {
			earlier.parts[at], differs = keyPart{part.typ, asPrimitive, "bytes"}, true
		}
	}
	return earlier, differs
}

func (k keyType) kinds() (kinds []string) {
	for _, part := range k.parts {
		kinds = append(kinds, part.kind)
	}
	return kinds
}

// hasTextPrefix reports whether a prefix matches the start of a key, instead of whole parts.
func (k keyType) hasTextPrefix() bool {
	first := k.parts[0]
	return !k.isTuple && (first.kind == "string" || first.kind == "bytes") && planOf(first.typ).enum == nil
}

func (k keyType) field(key reflect.Value, at int) reflect.Value {
	if k.isTuple {
		return key.Field(at)
	}
	return key
}

func (k keyType) encode(key reflect.Value) string {
	list := make([]byte, 0, usualKeyBytes)
	for at, part := range k.parts {
		list = part.append(list, k.field(key, at))
	}
	return view(list)
}

// decode fills a variable, and reports whether the key fits it.
func (k keyType) decode(key string, into reflect.Value) bool {
	if into.CanInt() && len(key) == integerPartBytes && key[0] == naturalPart {
		number := int64(binary.BigEndian.Uint64([]byte(key[1:])))
		into.SetInt(number)
		return number >= 0 && into.Int() == number
	}
	rest := key
	for at, part := range k.parts {
		var stored any
		if stored, rest = cutPart(rest); !part.decode(stored, k.field(into, at)) {
			return false
		}
	}
	// A conversion may have truncated a value, so check that the key round-trips.
	return k.encode(into) == key
}
