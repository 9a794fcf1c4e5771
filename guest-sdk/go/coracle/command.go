package coracle

// Decodes commands, and encodes the results of Apply and Query.

import (
	"bytes"
	"errors"
	"reflect"
	"unicode/utf8"
	"unsafe"
)

// maxCommandDepth is below maxDepth so that a command can still be saved when it is nested inside the state.
const maxCommandDepth = maxDepth - 100

// longCommand is the number of brackets above which a command's syntax is validated before decoding.
const longCommand = 1000

// Unmarshal decodes JSON with the strict rules for commands: unknown fields, duplicate fields and numbers that would be
// rounded are errors. Use it in a command's UnmarshalJSON method, which otherwise bypasses these rules.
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

// checkIfLong validates the syntax of a long command. Decoding up to a deeply nested error could exhaust the fuel.
func (r *reader) checkIfLong() {
	if text := r.text; len(text) > longCommand &&
		bytes.Count(text, []byte("["))+bytes.Count(text, []byte("{")) > longCommand {
		if r.skip(); r.err == nil {
			r.pos = 0
		}
	}
}

func (r *reader) endCommand() {
	if r.end(); r.hasLoneSurrogate {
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
	// Text that does not start with a quote cannot be a JSON string, so the costly attempt to decode it is skipped.
	if plain, ok := any(&command).(*string); ok && (&scanner{text: text}).peek() != '"' {
		*plain = string(text)
		return
	}
	p, at := planFor[C](), unsafe.Pointer(&command)
	failure := readCommand(p, at, text)
	if failure != nil && mayBeText(p, text) {
		if p.value(at).SetZero(); readCommand(p, at, appendQuoted(nil, string(text))) == nil {
			return command, nil
		}
	}
	return command, failure.asError()
}

// mayBeText reports whether a command that failed to decode as JSON should be retried as plain text. Valid JSON is not
// retried for an interface type, which accepts both.
func mayBeText(p *plan, text []byte) bool {
	s := scanner{text: text, limit: maxCommandDepth}
	first, isAny := s.peek(), p.kind == kindInterface
	for hops := 0; (p.kind == kindPointer || p.kind == kindHook) && hops < maxDepth; hops++ {
		p = p.elem
	}
	takesText := p.kind == kindString || p.isBytes || p.readsJSON || p.readsText || p.delegate != nil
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
	w := writer{pass: plainPass, out: out.AvailableBuffer()}
	if w.dynamic(reflect.ValueOf(&answer).Elem()); w.err != nil {
		panic("the answer cannot be encoded: " + w.err.Error())
	}
	if w.out[0] == '"' {
		w.out = (&scanner{text: w.out}).quoted()
	}
	out.Write(w.out)
}
