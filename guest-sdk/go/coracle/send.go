package coracle

// How a command sends a message to another machine or to a hook.

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unsafe"
)

// Send calls a method at the other end of a link, if the command succeeds. The arguments are a struct, whose fields are named as
// those of a method are, a map, or nil. It takes at most one callback.
func Send(link, method string, arguments any, callback ...Callback) {
	if isBare() {
		return
	}
	if link == "" || len(link) > maxNameBytes || strings.ContainsFunc(link, isOddInLink) {
		panic(fmt.Sprintf("%.*q is no name of a link; want 1 to %d of a-z, A-Z, 0-9, '_', '-' and '.'", maxShown, link, maxNameBytes))
	}
	if err := checkName(method); err != nil {
		panic(err)
	}
	list := appendSized(beginEffect("Send", sendEffect), link)
	list = endMessage(appendNamed(beginMessage(list, method), arguments), len(list))
	switch len(callback) {
	case 0:
		running.effects = append(list, noAnswer)
	case 1:
		running.effects = callback[0].appendTo(list)
	default:
		panic(fmt.Sprintf("a message has one callback, not %d; coracle.Then takes every answer", len(callback)))
	}
}

// A Callback is what [Then] and [Bounced] return.
type Callback struct {
	when              byte
	method, arguments any
}

// Then has a timer method called with every answer. Its arguments have a field `Answer coracle.Answer`, which is left empty here.
func Then[A any, M func(A) | func(A) error](method M, arguments A) Callback {
	return Callback{everyAnswer, method, arguments}
}

// Bounced is [Then] for only the answers that are not OK.
func Bounced[A any, M func(A) | func(A) error](method M, arguments A) Callback {
	return Callback{bouncedAnswer, method, arguments}
}

const (
	noAnswer byte = iota
	bouncedAnswer
	everyAnswer
)

// maxMessageBytes is the limit of the host.
const maxMessageBytes = 256 << 10

func isOddInLink(c rune) bool {
	return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && !strings.ContainsRune("_-.", c)
}

func beginMessage(list []byte, method string) []byte {
	return append(append(append(list, 0, 0, 0, 0), method...), ' ')
}

func endMessage(list []byte, begin int) []byte {
	if size := len(list) - begin - 4; size > maxMessageBytes {
		panic(fmt.Sprintf("a message has %d bytes, and may have %d; send it in parts", size, maxMessageBytes))
	}
	return setSize(list, begin)
}

// sentStructs describes each type that has been the arguments of a message.
var sentStructs = map[reflect.Type]*arguments{}

// appendNamed adds the arguments of a message.
func appendNamed(list []byte, given any) []byte {
	value := reflect.Indirect(reflect.ValueOf(given))
	if !value.IsValid() || value.Kind() == reflect.Map && value.IsNil() {
		return append(list, "{}"...)
	}
	a := sentStructs[value.Type()]
	if a == nil {
		if p := planOf(value.Type()); p.kind != kindStruct || p.writesJSON {
			s := scanner{text: appendFor(forMessage, nil, planFor[any](), unsafe.Pointer(&given)), limit: maxDepth}
			if s.peek() != '{' {
				panic(fmt.Sprintf("a %T has no names for the arguments of a message; want a struct, a map or nil", given))
			}
			return appendCanonical(forMessage, list, &s)
		}
		var err error
		if a, err = argumentsOf(value.Type()); err != nil {
			panic(fmt.Sprintf("a %T cannot be sent: %v", given, err))
		}
		sentStructs[value.Type()] = a
	}
	a.given.value.Set(value)
	return a.appendGivenFor(forMessage, list)
}

func (c Callback) appendTo(list []byte) []byte {
	var m *Method
	if c.method != nil {
		m = served.byCode[reflect.ValueOf(c.method).Pointer()]
	}
	if m == nil || m.kind != timerMethod {
		panic(fmt.Sprintf("this %T cannot take an answer; give a method that coracle.Timer declares, which are: %s", c.method, served.known(timerMethod)))
	}
	answer := m.arguments.find([]byte("answer"))
	if answer == nil || answer.plan.typ != reflect.TypeFor[Answer]() {
		panic(m.name + " cannot take an answer; give its arguments the field `Answer coracle.Answer`")
	}
	if m.besideAnswer == nil {
		m.besideAnswer = m.arguments.without(answer)
	}
	a := m.besideAnswer
	if a.given.value.Set(reflect.ValueOf(c.arguments)); !answer.plan.value(unsafe.Add(a.given.at, answer.offset)).IsZero() {
		panic("the host gives " + m.name + " its Answer; leave that empty")
	}
	list = append(list, c.when)
	head := beginMessage(list, m.name)
	// A plugin in another language may have taken over when the answer arrives.
	whole := a.appendGivenFor(forMessage, head)
	// Not every value of a type can be read again, and by the time of the answer that would strand it.
	if wrong := a.read(whole[len(head):], false); wrong != nil {
		panic(fmt.Sprintf("an answer cannot call %s: %v", m.name, wrong))
	}
	return endMessage(whole, len(list))
}

// without describes the same struct less one parameter.
func (a *arguments) without(left *parameter) *arguments {
	others := slices.DeleteFunc(slices.Clone(a.sorted), func(p *parameter) bool { return p == left })
	return &arguments{called: newVariable(a.called.plan.typ), given: a.given, parameters: others, sorted: others}
}
