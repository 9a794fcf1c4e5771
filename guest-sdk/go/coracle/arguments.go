package coracle

// The arguments of methods: how they are read, and how they are written for a timer.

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

// A variable is made once, so that a call need not allocate one.
type variable struct {
	plan  *plan
	at    unsafe.Pointer
	value reflect.Value
}

func newVariable(t reflect.Type) *variable {
	p := planOf(t)
	at := p.fresh()
	return &variable{p, at, p.value(at)}
}

// arguments describes the struct that a method takes.
type arguments struct {
	// called has those of the running call, and given those of the timer that it sets.
	called, given *variable
	// parameters are in the order of the fields, and sorted in that of their names.
	parameters, sorted []*parameter
	// trial reads the arguments of a new timer. It is nil if all parameters are plain.
	trial *arguments
	// reader is reused, like the variables.
	reader reader
}

type parameter struct {
	*field
	// wireName is what clients call it.
	wireName string
	// preset is the JSON of its tag `default`, or nil.
	preset []byte
	isSeen bool
}

func (p *parameter) isOptional() bool { return p.preset != nil || !p.isRequired() }

// isPlain tells whether each value of the parameter has one spelling, which its method is sure to take.
func (p *parameter) isPlain() bool {
	isBasic := slices.Contains([]kind{kindBool, kindInt, kindUint, kindString}, p.plan.kind)
	return isBasic && p.plan.enum == nil && p.plan.methods == methods{}
}

// isRequired tells whether arguments must have the field.
func (f *field) isRequired() bool {
	return f.role == public && f.parent == nil && f.plan.kind != kindPointer && !f.omitEmpty && !f.omitZero
}

func argumentsOf(t reflect.Type) (*arguments, error) {
	a := &arguments{called: newVariable(t), given: newVariable(t)}
	p := a.called.plan
	if p.kind != kindStruct || p.readsJSON || p.readsText || p.heir != nil {
		return nil, fmt.Errorf("a %v is one value; make it a field of a struct of arguments", t)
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
		return nil, errors.New("it is an embedded pointer; embed the struct itself")
	case f.role == private:
		return nil, errors.New("the field is not exported; begin its name with a capital, or " + leaveOut)
	case f.plan.kind == kindNone:
		return nil, fmt.Errorf("a %v is no data; %s", f.plan.typ, leaveOut)
	case f.role == hidden || a.find([]byte(p.wireName)) != nil:
		return nil, errors.New("another one has the same name; rename one")
	}
	if preset, found := tagOf(a.called.plan.typ, f.selector).Lookup("default"); found {
		if p.preset = []byte(preset); readCommand(f.plan, f.plan.fresh(), p.preset) != nil {
			p.preset = appendQuoted(nil, preset)
		}
		if readCommand(f.plan, f.plan.fresh(), p.preset) != nil {
			return nil, fmt.Errorf("the default %q is no %v", preset, f.plan.typ)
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

// noArguments stands in for those of a method that takes nothing.
var noArguments arguments

// read fills the variable `called`. An open method passes over arguments that it does not know.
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
		case p.preset != nil:
			r.err = readCommand(p.plan, unsafe.Add(a.called.at, p.offset), p.preset)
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
	return listed(names)
}

// appendGiven adds the variable `given` in the form that all languages agree on, since these bytes name a timer.
func (a *arguments) appendGiven(out []byte) []byte { return a.appendGivenFor(forTimer, out) }

func (a *arguments) appendGivenFor(use use, out []byte) []byte {
	out = append(out, '{')
	first := len(out)
	for _, p := range a.sorted {
		at := unsafe.Add(a.given.at, p.offset)
		if p.plan.kind == kindPointer && target(at) == nil || (p.omitEmpty || p.omitZero) && p.asksToBeLeftOut(at) {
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
		// A float that is not finite is written as a text, which no call can have in its place.
		if bytes.Contains(s.text, []byte(`Infinity"`)) || bytes.Contains(s.text, []byte(`"NaN"`)) {
			if wrong := readCommand(p.plan, p.plan.fresh(), s.text); wrong != nil {
				panic(fmt.Sprintf("a timer cannot have this argument `%s`: %v", p.wireName, wrong))
			}
		}
		out = appendCanonical(use, out[:begin], &s)
	}
	return append(out, '}')
}

// From hugeFloat on, no fixed-width integer holds a number, and Python may refuse its digits.
const hugeFloat = 1 << 128

// appendCanonical adds the next value with sorted keys, without needless escapes, and with whole numbers as integers.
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
		// A json.Number may have more digits than a float.
		return append(out, text...)
	case number == 0:
		return append(out, '0')
	case max(number, -number) >= 1<<53:
		return strconv.AppendFloat(out, number, 'f', 0, 64)
	default:
		return appendFloat(out, number, 8)
	}
}

// appendUnescaped is appendQuoted, but leaves U+2028 and U+2029 as they are.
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
