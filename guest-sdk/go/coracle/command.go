package coracle

// Commands and answers.

import (
	"bytes"
	"errors"
	"reflect"
	"unicode/utf8"
	"unsafe"
)

// maxCommandDepth leaves room for the brackets that a state has around a command.
const maxCommandDepth = maxDepth - 100

// longCommand is the number of brackets above which a command is checked before it is read.
const longCommand = 1000

// Unmarshal reads JSON as a command is read: unknown and repeated fields and rounded numbers are errors. It is for the
// UnmarshalJSON of a command, which else decides that by itself.
func Unmarshal[T any](text []byte, into *T) error {
	return readCommand(planFor[T](), unsafe.Pointer(into), text).asError()
}

func readCommand(p *plan, at unsafe.Pointer, text []byte) *fault {
	r := reader{scanner: scanner{text: text, limit: maxCommandDepth}}
	r.checkIfLong()
	r.value(p, at)
	r.endCommand()
	return r.err
}

// checkIfLong looks through a long command first. To find a fault far inside by reading would use up the fuel.
func (r *reader) checkIfLong() {
	if text := r.text; len(text) > longCommand && bytes.Count(text, []byte("["))+bytes.Count(text, []byte("{")) > longCommand {
		if r.skip(); r.err == nil {
			r.pos = 0
		}
	}
}

func (r *reader) endCommand() {
	if r.end(); r.halves {
		r.fail("a text has half of a surrogate pair")
	}
}

func parse[C any](text []byte) (command C, err error) {
	if raw, ok := any(&command).(*[]byte); ok {
		*raw = bytes.Clone(text)
		return
	}
	if !utf8.Valid(text) {
		return command, errors.New("not UTF-8")
	}
	// A string in JSON begins with a quote. Most text does not, and to try JSON takes long.
	if plain, ok := any(&command).(*string); ok && (&scanner{text: text}).peek() != '"' {
		*plain = string(text)
		return
	}
	p, at := planFor[C](), unsafe.Pointer(&command)
	wrong := readCommand(p, at, text)
	if wrong != nil && mayBeText(p, text) {
		if p.value(at).SetZero(); readCommand(p, at, appendQuoted(nil, string(text))) == nil {
			return command, nil
		}
	}
	return command, wrong.asError()
}

// mayBeText tells whether a command that does not fit as JSON is tried as a text. JSON is not, for a type that takes both.
func mayBeText(p *plan, text []byte) bool {
	s := scanner{text: text, limit: maxCommandDepth}
	first, isAny := s.peek(), p.kind == kindInterface
	for hops := 0; (p.kind == kindPointer || p.kind == kindHook) && hops < maxDepth; hops++ {
		p = p.elem
	}
	takesText := p.kind == kindString || p.isBytes || p.readsJSON || p.readsText || p.heir != nil
	if !takesText && p.kind != kindInterface && (first == '{' || first == '[') {
		return false
	}
	s.skip()
	if s.end(); s.err != nil {
		return s.depth <= s.limit || !isAny
	}
	return first != '"' && takesText
}

func write(answer any) {
	switch answer := answer.(type) {
	case nil:
		out.WriteString("null")
		return
	case []byte:
		out.Write(answer)
		return
	case string:
		out.WriteString(answer)
		return
	}
	if list := reflect.ValueOf(answer); list.Kind() == reflect.Slice && list.IsNil() {
		answer = [0]int{}
	}
	w := writer{pass: answering, out: out.AvailableBuffer()}
	if w.dynamic(reflect.ValueOf(&answer).Elem()); w.err != nil {
		panic("the answer cannot be written: " + w.err.Error())
	}
	if w.out[0] == '"' {
		w.out = (&scanner{text: w.out}).quoted()
	}
	out.Write(w.out)
}
