//go:build !wasm

package coracle

// Compares row types in unit tests, as a node does before an upgrade.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
)

// shape returns the JSON Schema of the rows. If the schema is not a JSON object, the result is empty and allows any
// value.
func (l layoutRecord) shape() (shape record) {
	_ = json.Unmarshal(l.Type, &shape)
	return shape
}

func (l layoutRecord) equals(other layoutRecord) bool {
	return l.Version == other.Version && l.Plugin == other.Plugin &&
		reflect.DeepEqual(normalize(l.shape()), normalize(other.shape()))
}

// normalize removes the titles from a schema and sorts its required fields, in place.
func normalize(part any) any {
	switch part := part.(type) {
	case record:
		if _, isTitle := part["title"].(string); isTitle {
			delete(part, "title")
		}
		slices.SortFunc(listIn(part, "required"), func(a, b any) int {
			return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b))
		})
		for _, name := range slices.Sorted(maps.Keys(part)) {
			normalize(part[name])
		}
	case []any:
		for _, item := range part {
			normalize(item)
		}
	}
	return part
}

func fieldIn(shape record, name string) record {
	fields, _ := shape["properties"].(record)
	found, _ := fields[name].(record)
	return found
}

func mayLack(shape record, name string) bool {
	return fieldIn(shape, name) == nil || fieldIn(shape, name)[optionalMark] == true
}

func listIn(shape record, name string) []any {
	list, _ := shape[name].([]any)
	return list
}

// checkFits returns an error if a value of the former schema would be lost or misread under the present schema.
func checkFits(former, present any) *fault {
	old, _ := former.(record)
	own, _ := present.(record)
	if choices := choicesOf(old); choices != nil {
		for _, choice := range choices {
			if failure := checkFits(choice, own); failure != nil {
				return failure
			}
		}
		return nil
	}
	if choices := choicesOf(own); choices != nil {
		if slices.ContainsFunc(choices, func(choice any) bool { return checkFits(old, choice) == nil }) {
			return nil
		}
		return checkFits(old, choices[0])
	}
	switch kind := own["type"]; {
	case kind == nil, isBytesShape(old) && isBytesShape(own):
		return nil
	case kind != old["type"] && (kind != "number" || old["type"] != "integer"), isNarrower(old, own):
		return faultf("the new type accepts fewer values than before")
	case kind == "array":
		return checkItemsFit(old, own)
	case kind == "object":
		return checkFieldsFit(old, own)
	}
	return nil
}

// choicesOf returns the alternatives of a union or an enum as separate schemas.
func choicesOf(shape record) []any {
	var choices []any
	for _, value := range listIn(shape, "enum") {
		choice := record{"const": value, "type": "object"}
		switch value := value.(type) {
		case nil:
			choice = typed("null")
		case bool:
			choice["type"] = "boolean"
		case string:
			choice["type"] = "string"
		case float64:
			if choice["type"], choice["minimum"], choice["maximum"] = "number", value,
				value; value == math.Trunc(value) {
				choice["type"] = "integer"
			}
		}
		choices = append(choices, choice)
	}
	return append(choices, listIn(shape, "anyOf")...)
}

func isBytesShape(shape record) bool {
	return shape["format"] == "byte" || shape["format"] == "base64" || shape["format"] == "octets"
}

func isNarrower(old, own record) bool {
	bound := func(shape record, name string, otherwise float64) float64 {
		// Some SDKs state the bounds of 64-bit integers and others omit them, so these bounds are ignored.
		if number, has := shape[name].(float64); has && math.Abs(number) < 1<<63 {
			return number
		}
		return otherwise
	}
	return bound(own, "minimum", math.Inf(-1)) > bound(old, "minimum", math.Inf(-1)) ||
		bound(own, "maximum", math.Inf(1)) < bound(old, "maximum", math.Inf(1)) ||
		own["const"] != nil && !reflect.DeepEqual(own["const"], old["const"]) ||
		own["type"] == "string" && own["format"] != old["format"] && (own["format"] != nil || isBytesShape(old)) ||
		old["format"] == "bigint" && own["format"] != "bigint"
}

func checkItemsFit(old, own record) *fault {
	before, now := listIn(old, "prefixItems"), listIn(own, "prefixItems")
	if now != nil && len(now) != len(before) {
		return faultf("the number of items has changed")
	}
	if before == nil {
		return checkFits(old["items"], own["items"])
	}
	for at, item := range before {
		wanted := own["items"]
		if now != nil {
			wanted = now[at]
		}
		if failure := checkFits(item, wanted); failure != nil {
			failure.inItem(at)
			return failure
		}
	}
	return nil
}

func checkFieldsFit(old, own record) *fault {
	before, wasStruct := old["properties"].(record)
	now, isStruct := own["properties"].(record)
	for _, name := range slices.Sorted(maps.Keys(before)) {
		wanted := now[name]
		if !isStruct {
			wanted = own["additionalProperties"]
		} else if wanted == nil {
			return faultf("the field `%s` was removed", name)
		}
		if failure := checkFits(before[name], wanted); failure != nil {
			failure.inField(name)
			return failure
		}
	}
	if _, hadOthers := old["additionalProperties"].(record); hadOthers || !wasStruct {
		if isStruct {
			return faultf("the previous type allowed arbitrary fields")
		}
		return checkFits(old["additionalProperties"], own["additionalProperties"])
	}
	for _, required := range listIn(own, "required") {
		if name, _ := required.(string); before[name] == nil {
			return faultf("the field `%s` is new, and is neither a pointer nor has omitzero", name)
		} else if mayLack(old, name) {
			return faultf("the field `%s` is no longer optional", name)
		}
	}
	return nil
}
