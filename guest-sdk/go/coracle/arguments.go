package coracle

// Decodes the arguments of method calls, and encodes the arguments of timers and messages.

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
	"unsafe"
)

// A variable is reusable storage for a value, which saves an allocation in each call.
type variable struct {
	plan  *plan
	at    unsafe.Pointer
	value reflect.Value
}

func newVariable(t reflect.Type) *variable {
	p := planOf(t)
	at := p.allocate()
	return &variable{p, at, p.value(at)}
}

// arguments describes the struct that a method takes.
type arguments struct {
	// called holds the decoded arguments of the current call. given holds the arguments of a timer or message while
	// they are encoded.
	called, given *variable
	// parameters is in declaration order. sorted contains the same parameters, ordered by name.
	parameters, sorted []*parameter
	// trial decodes the arguments of a new timer to validate them. It is nil if isPlain holds for all parameters.
	trial *arguments
	// reader is reused between calls.
	reader reader
}

type parameter struct {
	*field
	// wireName is the name that clients use for the parameter.
	wireName string
	// defaultJSON is the value of the `default` tag as JSON, or nil.
	defaultJSON []byte
	isSeen      bool
}

func (p *parameter) isOptional() bool { return p.defaultJSON != nil || !p.isRequired() }

// isPlain reports whether every value of the parameter has exactly one encoding, which always decodes successfully.
func (p *parameter) isPlain() bool {
	isBasic := slices.Contains([]kind{kindBool, kindInt, kindUint, kindString}, p.plan.kind)
	return isBasic && p.plan.enum == nil && p.plan.methods == methods{}
}

// isRequired reports whether a caller must supply the field.
func (f *field) isRequired() bool {
	return f.role == public && f.parent == nil && f.plan.kind != kindPointer && !f.omitEmpty && !f.omitZero
}

func argumentsOf(t reflect.Type) (*arguments, error) {
	a := &arguments{called: newVariable(t), given: newVariable(t)}
	p := a.called.plan
	if p.kind != kindStruct || p.readsJSON || p.readsText || p.delegate != nil {
		return nil, fmt.Errorf("%v is encoded as one value; make it a field of a struct of arguments", t)
	}
	for _, f := range p.fields {
		if f.role == excluded {
			continue
		}
		made, err := a.parameterOf(f)
		if err != nil {
			return nil, fmt.Errorf("the argument %s: %w", f.selector, err)
		}
		a.parameters = append(a.parameters, made)
	}
	byName := func(a, b *parameter) int { return strings.Compare(a.wireName, b.wireName) }
	a.sorted = slices.SortedFunc(slices.Values(a.parameters), byName)
	if slices.ContainsFunc(a.parameters, func(p *parameter) bool { return !p.isPlain() }) {
		a.trial = a.without(nil)
	}
	return a, nil
}

func (a *arguments) parameterOf(f *field) (*parameter, error) {
	p := &parameter{field: f, wireName: f.name}
	if !f.tagged {
		p.wireName = snakeCase(f.name)
	}
	switch {
	case f.flat:
		return nil, errors.New("an embedded pointer is not supported; embed the struct itself")
	case f.role == private:
		return nil, errors.New("the field is not exported; capitalise its name, or " + excludeHint)
	case f.plan.kind == kindNone:
		return nil, fmt.Errorf("a %v cannot be encoded; %s", f.plan.typ, excludeHint)
	case f.role == hidden || a.find([]byte(p.wireName)) != nil:
		return nil, errors.New("another argument has the same name; rename one of them")
	}
	if defaultJSON, found := tagOf(a.called.plan.typ, f.selector).Lookup("default"); found {
		if p.defaultJSON = []byte(defaultJSON); readCommand(f.plan, f.plan.allocate(), p.defaultJSON) != nil {
			p.defaultJSON = appendQuoted(nil, defaultJSON)
		}
		if readCommand(f.plan, f.plan.allocate(), p.defaultJSON) != nil {
			return nil, fmt.Errorf("the default %q is not a valid %v", defaultJSON, f.plan.typ)
		}
	}
	return p, checkName(p.wireName)
}

func tagOf(t reflect.Type, selector string) (tag reflect.StructTag) {
	for name := range strings.SplitSeq(selector, ".") {
		declared, _ := t.FieldByName(name)
		t, tag = declared.Type, declared.Tag
	}
	return tag
}

func (a *arguments) find(name []byte) *parameter {
	for _, p := range a.parameters {
		if p.wireName == string(name) {
			return p
		}
	}
	return nil
}

// noArguments is used to validate calls to methods without parameters.
var noArguments arguments

// read decodes JSON arguments into a.called. If isOpen is true, unknown arguments are ignored.
func (a *arguments) read(text []byte, isOpen bool) *fault {
	if !utf8.Valid(text) {
		return faultf("the arguments are not UTF-8")
	}
	if a.called != nil {
		a.called.value.SetZero()
		isOpen = isOpen || a.called.plan.open
	}
	for _, p := range a.parameters {
		p.isSeen = false
	}
	r := &a.reader
	*r = reader{scanner: scanner{text: text, limit: maxCommandDepth}, strict: true}
	if r.peek(); r.pos < len(text) {
		r.checkIfLong()
		a.readGiven(r, isOpen)
		r.endCommand()
	}
	for _, p := range a.parameters {
		switch {
		case p.isSeen || r.err != nil:
		case p.defaultJSON != nil:
			r.err = readCommand(p.plan, unsafe.Add(a.called.at, p.offset), p.defaultJSON)
		case p.isRequired():
			r.fail("the argument `%s` is missing", p.wireName)
		}
	}
	r.text = nil
	return r.err
}

func (a *arguments) readGiven(r *reader, isOpen bool) {
	r.enter('{')
	for n := 0; r.more('}', n); n++ {
		name := r.name()
		switch p := a.find(name); {
		case p == nil && isOpen:
			r.skip()
		case p == nil:
			r.fail("there is no parameter %.*q; there are %s", maxShown, name, a.known())
		case p.isSeen:
			r.fail("the argument `%s` comes twice", p.wireName)
		case r.err == nil:
			p.isSeen = true
			if r.member(p.field, unsafe.Add(a.called.at, p.offset)); r.err != nil {
				r.err.inField(p.wireName)
			}
		}
	}
}

func (a *arguments) known() string {
	var names []string
	for _, p := range a.parameters {
		names = append(names, p.wireName)
	}
	return joinNames(names)
}

// appendGiven appends a.given in the canonical form that all SDKs share, because these bytes identify a timer.
func (a *arguments) appendGiven(out []byte) []byte { return a.appendGivenFor(forTimer, out) }

func (a *arguments) appendGivenFor(use use, out []byte) []byte {
	out = append(out, '{')
	first := len(out)
	for _, p := range a.sorted {
		at := unsafe.Add(a.given.at, p.offset)
		if p.plan.kind == kindPointer && target(at) == nil || (p.omitEmpty || p.omitZero) && p.isOmittedByTag(at) {
			continue
		}
		if len(out) > first {
			out = append(out, ',')
		}
		out = append(append(append(out, '"'), p.wireName...), `":`...)
		begin := len(out)
		if out = appendFor(use, out, p.plan, at); p.quoted {
			out = quoteFrom(out, begin)
		} else if p.plan.kind == kindInt && !p.plan.writesJSON && !p.plan.writesText {
			continue
		}
		s := scanner{text: bytes.Clone(out[begin:]), limit: maxDepth}
		// NaN and infinities are encoded as strings, which a call cannot pass for a float.
		if bytes.Contains(s.text, []byte(`Infinity"`)) || bytes.Contains(s.text, []byte(`"NaN"`)) {
			if failure := readCommand(p.plan, p.plan.allocate(), s.text); failure != nil {
				panic(fmt.Sprintf("invalid timer argument `%s`: %v", p.wireName, failure))
			}
		}
		out = appendCanonical(use, out[:begin], &s)
	}
	return append(out, '}')
}

// Numbers of at least hugeFloat fit no fixed-width integer, and Python may reject them if written out in full.
const hugeFloat = 1 << 128

// appendCanonical appends the scanner's next value with sorted keys, minimal escapes, and whole numbers as integers.
func appendCanonical(use use, out []byte, s *scanner) []byte {
	switch s.peek() {
	case '"':
		return appendUnescaped(out, s.quoted())
	case '[':
		out = append(out, '[')
		s.enter('[')
		for n := 0; s.more(']', n); n++ {
			if n > 0 {
				out = append(out, ',')
			}
			out = appendCanonical(use, out, s)
		}
		return append(out, ']')
	case '{':
		var members [][2][]byte
		for s.enter('{'); s.more('}', len(members)); {
			name := s.name()
			colon := []byte{':'}
			if use == forMessage && bytes.HasSuffix(s.text[:s.pos], []byte{durationMark, ':'}) {
				colon = []byte{durationMark, ':'}
			}
			members = append(members, [2][]byte{name, appendCanonical(use, colon, s)})
		}
		slices.SortStableFunc(members, func(a, b [2][]byte) int { return bytes.Compare(a[0], b[0]) })
		out = append(out, '{')
		for n, member := range members {
			if n > 0 {
				out = append(out, ',')
			}
			out = append(appendUnescaped(out, member[0]), member[1]...)
		}
		return append(out, '}')
	}
	text := s.skip()
	if s.pos < len(s.text) && s.text[s.pos] == durationMark {
		return append(append(out, text...), durationMark)
	}
	if !isNumber(text) || isWhole(text) && string(text) != "-0" {
		return append(out, text...)
	}
	switch number, err := strconv.ParseFloat(view(text), 64); {
	case err != nil, use == forMessage && max(number, -number) >= hugeFloat:
		return append(out, text...)
	case use != forOldTimer && significantDigits(text) > significantDigits(appendFloat(nil, number, 8)):
		// Copy the digits unchanged, because a json.Number may be more precise than a float.
		return append(out, text...)
	case number == 0:
		return append(out, '0')
	case max(number, -number) >= 1<<53:
		return strconv.AppendFloat(out, number, 'f', 0, 64)
	default:
		return appendFloat(out, number, 8)
	}
}

// appendUnescaped is like appendQuoted, but does not escape U+2028 and U+2029.
func appendUnescaped(out, text []byte) []byte {
	begin := len(out)
	out = appendQuoted(out, view(text))
	for at := begin; at < len(out); at++ {
		if out[at] != '\\' {
			continue
		}
		if letter := codeUnit(out[at:]); letter >= utf8.RuneSelf {
			out = slices.Replace(out, at, at+len(`\u2028`), []byte(string(letter))...)
		}
		at++
	}
	return out
}
