package coracle

// Sends messages from a command to another machine or to a webhook.

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unsafe"
)

// Send calls a method at the other end of a link if the current command succeeds. arguments is a struct, a map or nil.
// Struct fields are named by the same rules as method arguments. At most one callback may be passed.
func Send(link, method string, arguments any, callback ...Callback) {
	if isDirectCall() {
		return
	}
	if link == "" || len(link) > maxNameBytes || strings.ContainsFunc(link, isInvalidInLink) {
		panic(fmt.Sprintf("%.*q is not a valid link name: expected 1 to %d characters from a-z, A-Z, 0-9, '_', '-' "+
			"and '.'", maxShown, link, maxNameBytes))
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
		panic(fmt.Sprintf("a message can have only one callback, not %d; use coracle.Then to receive every outcome",
			len(callback)))
	}
}

// A Callback names the method that receives the answer to a message. Create it with [Then] or [Bounced].
type Callback struct {
	when              byte
	method, arguments any
}

// Then returns a callback that calls a timer method with the answer, whatever the outcome. The method's arguments must
// have a field `Answer coracle.Answer`. Leave that field empty; the host fills it in.
func Then[A any, M func(A) | func(A) error](method M, arguments A) Callback {
	return Callback{everyAnswer, method, arguments}
}

// Bounced is like [Then], but calls the method only if the outcome is not OK.
func Bounced[A any, M func(A) | func(A) error](method M, arguments A) Callback {
	return Callback{bouncedAnswer, method, arguments}
}

const (
	noAnswer byte = iota
	bouncedAnswer
	everyAnswer
)

// maxMessageBytes is the host's limit on the size of a message.
const maxMessageBytes = 256 << 10

func isInvalidInLink(c rune) bool {
	return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && !strings.ContainsRune("_-.", c)
}

func beginMessage(list []byte, method string) []byte {
	return append(append(append(list, 0, 0, 0, 0), method...), ' ')
}

func endMessage(list []byte, begin int) []byte {
	if size := len(list) - begin - 4; size > maxMessageBytes {
		panic(fmt.Sprintf("a message of %d bytes exceeds the limit of %d; send it in parts", size, maxMessageBytes))
	}
	return setSize(list, begin)
}

// sentStructs caches the description of each struct type that has been passed to Send.
var sentStructs = map[reflect.Type]*arguments{}

// appendNamed appends the arguments of a message as a JSON object.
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
				panic(fmt.Sprintf("cannot use a %T as the arguments of a message: expected a struct, a map or nil",
					given))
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
		panic(fmt.Sprintf("this %T cannot receive an answer; pass one of the methods declared with coracle.Timer: %s",
			c.method, served.known(timerMethod)))
	}
	answer := m.arguments.find([]byte("answer"))
	if answer == nil || answer.plan.typ != reflect.TypeFor[Answer]() {
		panic(m.name + " cannot receive an answer; give its arguments the field `Answer coracle.Answer`")
	}
	if m.besideAnswer == nil {
		m.besideAnswer = m.arguments.without(answer)
	}
	a := m.besideAnswer
	if a.given.value.Set(reflect.ValueOf(c.arguments)); !answer.plan.value(unsafe.Add(a.given.at,
		answer.offset)).IsZero() {
		panic("the host sets the Answer argument of " + m.name + "; leave that field empty")
	}
	list = append(list, c.when)
	head := beginMessage(list, m.name)
	// Use the portable encoding: the fsm may be upgraded to another language before the answer arrives.
	whole := a.appendGivenFor(forMessage, head)
	// Some values can be encoded but not decoded. Detect them now, or the answer could never be delivered.
	if failure := a.read(whole[len(head):], false); failure != nil {
		panic(fmt.Sprintf("invalid arguments for the callback %s: %v", m.name, failure))
	}
	return endMessage(whole, len(list))
}

// without returns a description of the same struct that omits one parameter.
func (a *arguments) without(left *parameter) *arguments {
	others := slices.DeleteFunc(slices.Clone(a.sorted), func(p *parameter) bool { return p == left })
	return &arguments{called: newVariable(a.called.plan.typ), given: a.given, parameters: others, sorted: others}
}
