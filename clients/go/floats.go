package coracle

import (
	"bytes"
	"cmp"
	"encoding/json"
	"math"
	"reflect"
	"strconv"
	"strings"
)

// ExactFloats wraps arguments so that each float64 in them arrives unaltered. Generated clients use it.
//
// Between 2^53 and 1e21, encoding/json pads the shortest digits of a float with zeros. That is usually a different
// integer, which a machine refuses to round. ExactFloats writes such a float with an exponent.
func ExactFloats(value any) json.Marshaler { return exactFloats{value} }

type exactFloats struct{ value any }

func (e exactFloats) MarshalJSON() ([]byte, error) {
	data, err := Marshal(e.value)
	if err != nil || !mayBeAltered(data) {
		return data, err
	}
	var tree any
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if err := decoder.Decode(&tree); err != nil {
		return nil, err
	}
	var repair floatRepair
	if tree = repair.visit(reflect.ValueOf(e.value), tree); !repair.hasChanged {
		// Leave the encoding unchanged, because a retry under an idempotency key must have the same bytes.
		return data, nil
	}
	return json.Marshal(tree)
}

// floatRepair walks a value together with its decoded JSON, in which a float looks like an integer.
type floatRepair struct{ hasChanged bool }

func (r *floatRepair) visit(value reflect.Value, tree any) any {
	isUntyped := value.Kind() == reflect.Interface
	value = dereferenced(value)
	switch node := tree.(type) {
	case json.Number:
		if value.Kind() == reflect.Float64 && needsExponent(string(node), value.Float(), isUntyped) {
			r.hasChanged = true
			return json.Number(strconv.FormatFloat(value.Float(), 'e', -1, 64))
		}
	case []any:
		for at := range node {
			node[at] = r.visit(itemOf(value, at), node[at])
		}
	case map[string]any:
		members := membersOf(value)
		for name := range node {
			node[name] = r.visit(members[name], node[name])
		}
	}
	return tree
}

func dereferenced(value reflect.Value) reflect.Value {
	for range maxSearchDepth {
		if value.Kind() != reflect.Pointer && value.Kind() != reflect.Interface {
			break
		}
		value = value.Elem()
	}
	return value
}

func needsExponent(text string, float float64, isUntyped bool) bool {
	if math.Abs(float) < 1<<53 || text != strconv.FormatFloat(float, 'f', -1, 64) {
		return false
	}
	// In an interface, a float whose digits are exact may be an integer that Unmarshal has read.
	return !isUntyped || text != strconv.FormatFloat(float, 'f', 0, 64)
}

// itemOf returns an item of a list, or a field of a struct that is encoded as a list, as generated tuples are.
func itemOf(value reflect.Value, at int) reflect.Value {
	switch kind := value.Kind(); {
	case (kind == reflect.Slice || kind == reflect.Array) && at < value.Len():
		return value.Index(at)
	case kind == reflect.Struct && at < value.NumField():
		return value.Field(at)
	}
	return reflect.Value{}
}

// membersOf returns the fields of a struct or the values of a map by their names in JSON.
func membersOf(value reflect.Value) map[string]reflect.Value {
	members := map[string]reflect.Value{}
	switch {
	case value.Kind() == reflect.Struct:
		for _, field := range reflect.VisibleFields(value.Type()) {
			if member, err := value.FieldByIndexErr(field.Index); err == nil && field.IsExported() {
				name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
				members[cmp.Or(name, field.Name)] = member
			}
		}
	case value.Kind() == reflect.Map && value.CanInterface():
		for entries := value.MapRange(); entries.Next(); {
			members[nameOfKey(entries.Key())] = entries.Value()
		}
	}
	return members
}

func nameOfKey(key reflect.Value) string {
	// A key that cannot be encoded has no member in the JSON, so its name does not matter.
	data, _ := json.Marshal(key.Interface())
	var name string
	if json.Unmarshal(data, &name) != nil {
		return string(data)
	}
	return name
}
