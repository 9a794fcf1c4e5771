package coracle

// What a machine tells the host of its methods. docs/reference/contract.md has the format.

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"
)

// A record is an object of the schema.
type record = map[string]any

func (s *service) schema() []byte {
	var methods, events []record
	for _, m := range s.methods {
		methods = append(methods, m.describe())
	}
	for _, e := range s.events {
		events = append(events, record{"topic": e.topic, "type": shaper{}.shape(planOf(e.typ))})
	}
	schema := record{"methods": methods, "events": events, "timers_by_value": true}
	// After an error the list of tables is incomplete, and the host would report that instead of the error.
	if s.hasTables() && s.err() == nil {
		schema["methods"] = append(methods, record{"name": convertMethod, "kind": "table_conversion"})
		schema["tables"] = s.tables.describe()
	}
	return appendAny(nil, schema)
}

func (m *Method) describe() record {
	described := record{"name": m.name, "kind": string(m.kind), "result": typed("null")}
	if m.doc != "" {
		described["doc"] = m.doc
	}
	if m.checksFirst {
		described["checks_first"] = true
	}
	if m.result != nil {
		described["result"] = shaper{}.shape(m.result.plan)
	}
	var params []record
	if m.arguments != nil {
		// The host would refuse the arguments that the method wants to pass over.
		if m.arguments.called.plan.open {
			return described
		}
		for _, p := range m.arguments.parameters {
			param := record{"name": p.wireName, "type": shaper{isInput: true}.field(p.field)}
			if p.isOptional() {
				param["optional"] = true
			}
			params = append(params, param)
		}
	}
	described["params"] = params
	return described
}

// A shaper says in JSON Schema what values look like that are read, or else written.
type shaper struct {
	isInput bool
	// isRow: the values are those of a table.
	isRow bool
	// around are the types that hold this one. Where a type holds itself, anything is allowed.
	around []*plan
}

func typed(word string) record { return record{"type": word} }

func formatted(word, format string) record { return record{"type": word, "format": format} }

func either(shapes ...record) record {
	if slices.ContainsFunc(shapes, func(shape record) bool { return len(shape) == 0 }) {
		return record{}
	}
	return record{"anyOf": shapes}
}

func (s shaper) shape(p *plan) record {
	if p.enum != nil {
		return record{"title": p.typ.Name(), "enum": p.enum.spelled()}
	}
	byJSON, byText := p.writesJSON, p.writesText
	if s.isInput {
		byJSON, byText = p.readsJSON, p.readsText
	} else if s.isRow && !p.paired {
		byJSON, byText = false, false
	}
	switch {
	case byJSON && p.typ.Name() == "Decimal" && strings.HasSuffix(p.typ.PkgPath(), "/decimal"):
		return record{"format": "decimal"}
	case byJSON || slices.Contains(s.around, p):
		return record{}
	case byText && p.typ.Name() == "UUID" && p.typ.ConvertibleTo(reflect.TypeFor[[16]byte]()):
		return formatted("string", "uuid")
	case byText:
		return typed("string")
	case p.isBytes:
		return formatted("string", "byte")
	case p.typ == reflect.TypeFor[time.Duration]() && s.isInput:
		return either(formatted("integer", "nanoseconds"), formatted("string", "nanoseconds"))
	case p.typ == reflect.TypeFor[time.Duration]():
		return formatted("integer", "nanoseconds")
	}
	s.around = append(slices.Clip(s.around), p)
	switch p.kind {
	case kindBool:
		return typed("boolean")
	case kindInt, kindUint:
		return integer(p)
	case kindBigInt:
		return formatted("integer", "bigint")
	case kindFloat, kindNumber:
		return typed("number")
	case kindString:
		return typed("string")
	case kindTime:
		return formatted("string", "date-time")
	case kindBigFloat:
		return formatted("string", "decimal")
	case kindHook:
		return s.shape(p.elem)
	case kindPointer:
		return either(s.shape(p.elem), typed("null"))
	case kindSlice, kindArray:
		return record{"type": "array", "items": s.shape(p.elem)}
	case kindMap:
		if p.key.hasNames(s.isRow) {
			shape := record{"type": "object", "additionalProperties": s.shape(p.elem)}
			if key := s.shape(p.key); key["type"] == "string" && key["format"] != nil {
				shape["propertyNames"] = key
			} else if !s.isRow && p.key.readsText == p.key.writesText {
				// A key has the same type in arguments as in results.
				if key = (shaper{around: s.around}).shape(p.key); key["type"] == "integer" || key["enum"] != nil {
					shape["x-keys"] = key
				}
			}
			return shape
		}
		return record{"type": "array", "items": record{"type": "array", "prefixItems": []record{s.shape(p.key), s.shape(p.elem)}}}
	case kindStruct:
		return s.object(p)
	}
	return record{}
}

// integer leaves out the bounds of 64 bits, which the floats of other languages cannot hold.
func integer(p *plan) record {
	shape, bits := typed("integer"), 8*p.size
	switch {
	case p.kind == kindUint:
		if shape["minimum"] = 0; bits < 64 {
			shape["maximum"] = int64(1)<<bits - 1
		}
	case p.kind == kindInt && bits < 64:
		shape["minimum"], shape["maximum"] = int64(-1)<<(bits-1), int64(1)<<(bits-1)-1
	}
	return shape
}

func (s shaper) object(p *plan) record {
	if p.wraps(s.isRow) {
		return s.shape(p.heir.plan)
	}
	properties, names, required := record{}, []string{}, []string{}
	for _, f := range p.all {
		if f.role != public || f.isStored {
			continue
		}
		property := s.field(f)
		if s.isRow && (f.parent != nil || f.mayBeLeftOut() && f.plan.isReference()) {
			property[optionalMark] = true
		}
		properties[f.name], names = property, append(names, f.name)
		// A nil pointer is written as null.
		if f.isRequired() || !s.isInput && !s.isRow && f.parent == nil && !f.omitEmpty && !f.omitZero {
			required = append(required, f.name)
		}
	}
	shape := record{"type": "object", "properties": properties, "required": required}
	// A table stores the shape of its rows, so that form must not change.
	if !s.isRow {
		shape["properties"] = inDeclaredOrder(properties, names)
	}
	// The name of a generic type has those of its arguments, with their packages.
	if name := p.typ.Name(); name != "" && !strings.Contains(name, "[") {
		shape["title"] = name
	}
	return shape
}

// inDeclaredOrder encodes properties without sorting them. Generated clients compare this order with their own.
func inDeclaredOrder(properties record, names []string) json.RawMessage {
	members := make([]string, len(names))
	for at, name := range names {
		members[at] = string(appendAny(append(appendQuoted(nil, name), ':'), properties[name]))
	}
	return json.RawMessage("{" + strings.Join(members, ",") + "}")
}

func (s shaper) field(f *field) record {
	switch {
	case !f.quoted:
		return s.shape(f.plan)
	case f.plan.kind == kindPointer:
		return either(typed("string"), typed("null"))
	}
	return typed("string")
}
