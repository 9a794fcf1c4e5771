package coracle

import (
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"
	"unicode/utf8"
)

// The search for an invalid field stops at this depth, because a value may contain itself.
const maxSearchDepth = 1000

var errSearchTooDeep = errors.New("the value is nested too deeply")

// Marshal is like [json.Marshal], but its errors name the field, and it refuses the values that json.Marshal would
// alter: a string that is not UTF-8, and a time whose offset has seconds. The arguments of calls are encoded this way.
func Marshal(value any) ([]byte, error) {
	data, err := json.Marshal(value)
	found := fieldSearch{hasFailed: err != nil}.check(reflect.ValueOf(value))
	if found != nil && !errors.Is(found, errSearchTooDeep) {
		return nil, found
	}
	return data, err
}

// fieldSearch looks for the part of a value that JSON cannot represent.
type fieldSearch struct {
	// If json.Marshal has failed, the parts are encoded separately to find the cause.
	hasFailed bool
	depth     int
}

func (s fieldSearch) check(value reflect.Value) error {
	if s.depth++; s.depth > maxSearchDepth {
		return errSearchTooDeep
	}
	switch kind := value.Kind(); {
	case !value.IsValid():
		return nil
	case kind == reflect.Pointer || kind == reflect.Interface:
		return s.check(value.Elem())
	case encodesItself(value.Type()):
		// The contents of such a type need not appear in its JSON.
	case kind == reflect.String && !utf8.ValidString(value.String()):
		return fmt.Errorf("%.80q is not UTF-8: send a []byte, or use strings.ToValidUTF8", value.String())
	case kind == reflect.Struct:
		return s.checkFields(value)
	case kind == reflect.Map:
		return s.checkEntries(value)
	case (kind == reflect.Slice || kind == reflect.Array) && value.Type().Elem().Kind() != reflect.Uint8:
		return s.checkItems(value)
	}
	return s.checkLeaf(value)
}

func encodesItself(typ reflect.Type) bool {
	// A predeclared or unnamed type has no methods, unless it is a struct that embeds some.
	if typ.PkgPath() == "" && typ.Kind() != reflect.Struct {
		return false
	}
	pointer := reflect.PointerTo(typ)
	return pointer.Implements(reflect.TypeFor[json.Marshaler]()) ||
		pointer.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

func (s fieldSearch) checkFields(value reflect.Value) error {
	for at := range value.NumField() {
		field := value.Type().Field(at)
		isEncoded := field.IsExported() || field.Anonymous && reflect.Indirect(value.Field(at)).Kind() == reflect.Struct
		if !isEncoded || field.Tag.Get("json") == "-" {
			continue
		}
		if err := s.check(value.Field(at)); err != nil {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			return fmt.Errorf("%s: %w", cmp.Or(name, field.Name), err)
		}
	}
	return nil
}

func (s fieldSearch) checkEntries(value reflect.Value) error {
	for entries := value.MapRange(); entries.Next(); {
		if err := cmp.Or(s.check(entries.Key()), s.check(entries.Value())); err != nil {
			return fmt.Errorf("%v: %w", entries.Key(), err)
		}
	}
	return nil
}

func (s fieldSearch) checkItems(value reflect.Value) error {
	for at := range value.Len() {
		if err := s.check(value.Index(at)); err != nil {
			return fmt.Errorf("%d: %w", at, err)
		}
	}
	return nil
}

func (s fieldSearch) checkLeaf(value reflect.Value) error {
	if !value.CanInterface() {
		return nil
	}
	if value.Type() == reflect.TypeFor[time.Time]() {
		if _, offset := value.Interface().(time.Time).Zone(); offset%60 != 0 {
			return fmt.Errorf("the offset of %v has seconds, which RFC 3339 cannot hold: send the time's UTC()", value)
		}
	}
	if !s.hasFailed {
		return nil
	}
	if value.CanAddr() {
		value = value.Addr()
	}
	_, err := json.Marshal(value.Interface())
	if wrapped := (*json.MarshalerError)(nil); errors.As(err, &wrapped) {
		return wrapped.Err
	}
	return err
}
