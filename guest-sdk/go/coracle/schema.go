package coracle

// Builds the schema that describes a machine's methods to the host. See docs/reference/contract.md for the format.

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
		events = append(events, record{"topic": e.topic, "type": schemaBuilder{}.shape(planOf(e.typ))})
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
	if m.result != nil {
		described["result"] = schemaBuilder{}.shape(m.result.plan)
	}
	var params []record
	if m.arguments != nil {
		// Declare no parameters, or the host would reject the unknown arguments that the method allows.
		if m.arguments.called.plan.open {
			if m.kind != queryMethod {
				described["open_params"] = m.describeOpenArguments()
			}
			return described
		}
		for _, p := range m.arguments.parameters {
			param := record{"name": p.wireName, "type": schemaBuilder{isInput: true}.field(p.field)}
			if p.isOptional() {
				param["optional"] = true
			}
			// The host uses defaults only to compare timers, which cannot call a query.
			if m.kind != queryMethod {
				if value := p.declaredDefault(); value != nil {
					param["default"] = value
				}
			}
			params = append(params, param)
		}
	}
	described["params"] = params
	return described
}

// declaredDefault returns the value of an omitted argument as a timer would spell it, or nil if that is unknown.
func (p *parameter) declaredDefault() json.RawMessage {
	at := p.plan.allocate()
	switch {
	case !p.isOptional():
		return nil
	case p.defaultJSON != nil:
		if readCommand(p.plan, at, p.defaultJSON) != nil {
			return nil
		}
	case p.plan.kind == kindPointer:
		return json.RawMessage("null")
	case !p.isPlain():
		// The encoder of the author's type might not accept a zero value.
		return nil
	}
	value := appendFor(forTimer, nil, p.plan, at)
	if p.quoted {
		return quoteFrom(value, 0)
	}
	return value
}

// describeOpenArguments returns the types of the known arguments, which the host compares in an upgrade.
func (m *Method) describeOpenArguments() record {
	properties := record{}
	for _, p := range m.arguments.parameters {
		properties[p.wireName] = schemaBuilder{isInput: true}.field(p.field)
	}
	return record{"type": "object", "properties": properties}
}

// A schemaBuilder produces the JSON Schema of a type: for decoding if isInput is true, and otherwise for encoding.
type schemaBuilder struct {
	isInput bool
	// isRow is true if the values are stored in a table.
	isRow bool
	// enclosing lists the types that contain the current type. A recursive occurrence allows any value.
	enclosing []*plan
}

func typed(word string) record { return record{"type": word} }

func formatted(word, format string) record { return record{"type": word, "format": format} }

func either(shapes ...record) record {
	if slices.ContainsFunc(shapes, func(shape record) bool { return len(shape) == 0 }) {
		return record{}
	}
	return record{"anyOf": shapes}
}

func (s schemaBuilder) shape(p *plan) record {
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
	case byJSON || slices.Contains(s.enclosing, p):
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
	s.enclosing = append(slices.Clip(s.enclosing), p)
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
				if key = (schemaBuilder{enclosing: s.enclosing}).shape(p.key); key["type"] == "integer" ||
					key["enum"] != nil {
					shape["x-keys"] = key
				}
			}
			return shape
		}
		return record{"type": "array", "items": record{"type": "array",
			"prefixItems": []record{s.shape(p.key), s.shape(p.elem)}}}
	case kindStruct:
		return s.object(p)
	}
	return record{}
}

// integer returns the schema of an integer type. It omits 64-bit bounds, which floats in other languages would round.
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

func (s schemaBuilder) object(p *plan) record {
	if p.wraps(s.isRow) {
		return s.shape(p.delegate.plan)
	}
	properties, names, required := record{}, []string{}, []string{}
	for _, f := range p.all {
		if f.role != public || f.isStored {
			continue
		}
		property := s.field(f)
		if s.isRow && (f.parent != nil || f.mayBeOmitted() && f.plan.isReference()) {
			property[optionalMark] = true
		}
		properties[f.name], names = property, append(names, f.name)
		// A nil pointer is written as null.
		if f.isRequired() || !s.isInput && !s.isRow && f.parent == nil && !f.omitEmpty && !f.omitZero {
			required = append(required, f.name)
		}
	}
	shape := record{"type": "object", "properties": properties, "required": required}
	// The catalog stores the schema of a table's rows, so the format of that schema must not change.
	if !s.isRow {
		shape["properties"] = inDeclaredOrder(properties, names)
	}
	// Generic types get no title, because their names include the type arguments with their package paths.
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

func (s schemaBuilder) field(f *field) record {
	switch {
	case !f.quoted:
		return s.shape(f.plan)
	case f.plan.kind == kindPointer:
		return either(typed("string"), typed("null"))
	}
	return typed("string")
}
