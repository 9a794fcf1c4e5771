package coracle

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
)

// A float64 preserves every number with at most safeDigits digits and an exponent of at most two digits.
const safeDigits = 15

// Unmarshal is like [json.Unmarshal], but never rounds a number that is decoded into an interface. Such a number is a
// float64 as usual, or a [json.Number] if a float64 would alter it. Results are decoded this way; use Unmarshal for
// [Event.Data] too.
func Unmarshal(data []byte, target any) error {
	if !mayBeAltered(data) || !json.Valid(data) {
		return json.Unmarshal(data, target)
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	err := decoder.Decode(target)
	narrow(reflect.ValueOf(target), map[visit]bool{})
	return err
}

// mayBeAltered quickly checks for numbers that a float64 might round. Digits in strings can cause false positives.
func mayBeAltered(data []byte) bool {
	digits, maxDigits := 0, safeDigits
	for _, letter := range data {
		switch {
		case letter >= '0' && letter <= '9':
			if digits++; digits > maxDigits {
				return true
			}
		case (letter == 'e' || letter == 'E') && digits > 0:
			digits, maxDigits = 0, 2
		case letter != '.' && letter != '+' && letter != '-':
			digits, maxDigits = 0, safeDigits
		}
	}
	return false
}

// narrowest converts a number to a float64 if that preserves its digits, and otherwise returns it unchanged.
func narrowest(number json.Number) any {
	float, err := number.Float64()
	text := string(number)
	if err != nil || significant(text) != significant(strconv.FormatFloat(float, 'e', -1, 64)) {
		return number
	}
	if !strings.ContainsAny(text, ".eE") && text != strconv.FormatFloat(float, 'f', 0, 64) {
		return number
	}
	return float
}

func significant(number string) string {
	digits, _, _ := strings.Cut(strings.ToLower(number), "e")
	return strings.Trim(strings.Replace(digits, ".", "", 1), "-0")
}

// A visit identifies a pointer or map that narrow has followed. The target may already contain cycles.
type visit struct {
	kind    reflect.Type
	address uintptr
}

// narrow applies narrowest to every json.Number that the decoder has stored in an interface.
func narrow(value reflect.Value, seen map[visit]bool) {
	if !value.IsValid() || reflect.PointerTo(value.Type()).Implements(reflect.TypeFor[json.Unmarshaler]()) {
		return
	}
	kind := value.Kind()
	if kind == reflect.Pointer || kind == reflect.Map {
		place := visit{value.Type(), value.Pointer()}
		if seen[place] {
			return
		}
		seen[place] = true
	}
	switch kind {
	case reflect.Interface:
		if inner := value.Elem(); !inner.IsValid() || inner.Type() != reflect.TypeFor[json.Number]() {
			narrow(inner, seen)
		} else if value.CanSet() && value.NumMethod() == 0 {
			value.Set(reflect.ValueOf(narrowest(json.Number(inner.String()))))
		}
	case reflect.Pointer:
		narrow(value.Elem(), seen)
	case reflect.Slice, reflect.Array:
		for at := range value.Len() {
			narrow(value.Index(at), seen)
		}
	case reflect.Struct:
		for at := range value.NumField() {
			field := value.Type().Field(at)
			if (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-" {
				narrow(value.Field(at), seen)
			}
		}
	case reflect.Map:
		for entries := value.MapRange(); value.CanInterface() && entries.Next(); {
			item := reflect.New(value.Type().Elem()).Elem()
			item.SetIterValue(entries)
			narrow(item, seen)
			value.SetMapIndex(entries.Key(), item)
		}
	}
}
