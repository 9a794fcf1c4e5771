package coracle

// Dispatches commands and queries to a machine's methods. See docs/reference/contract.md for the formats.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"unsafe"
)

const (
	statusOK byte = iota
	statusRefused
	statusNotYet
	statusBadCall
	// statusUndo is a flag that tells the host to roll back the plugin's memory.
	statusUndo = 128
)

// A query's result has no status byte, so these prefixes of the error text carry the status.
const queryWaits, badQuery = "\x02not yet: ", "\x03bad call: "

// running describes the current call.
var running struct {
	isCommand bool
	// position is the index of the command in its frame, the batch that the host passes to apply.
	position uint32
	// due is the scheduled time of the timer that made the call, or 0 for any other call.
	due uint64
	// effects contains the command's encoded effects, and count is their number.
	effects []byte
	count   uint32
}

func (s *service) describe() {
	if hosted {
		declareSchema(string(s.schema()))
	}
}

func (s *service) caller() string {
	var name [3]uint32
	if hosted {
		clientAt(running.position, &name)
	}
	return string(lent[:name[2]])
}

func (s *service) apply(frame []byte) {
	var timer uint64
	// The host always passes a timer's command in a frame of its own.
	if hosted && binary.LittleEndian.Uint32(frame) == 1 {
		timer = due()
	}
	s.applyAll(frame[4:], timer)
}

// applyAll applies commands in order, and stops after the first command that must be undone.
func (s *service) applyAll(commands []byte, due uint64) {
	list := append(out.AvailableBuffer(), 0, 0, 0, 0)
	running.isCommand, running.position, running.due = true, 0, due
	for status := statusOK; len(commands) > 0 && status&statusUndo == 0; running.position++ {
		end := 4 + binary.LittleEndian.Uint32(commands)
		begin := len(list)
		running.effects, running.count = running.effects[:0], 0
		list, status = s.command(append(list, 0, 0, 0, 0, 0), commands[4:end])
		list[begin] = status
		if setSize(list, begin+1); status == statusOK {
			list = append(binary.LittleEndian.AppendUint32(list, running.count), running.effects...)
		}
		commands = commands[end:]
	}
	binary.LittleEndian.PutUint32(list, running.position)
	running.isCommand, running.position, running.due = false, 0, 0
	out.Write(list)
}

// command runs one command, appends its result, refusal reason or wait topic to list, and returns its status.
func (s *service) command(list, text []byte) ([]byte, byte) {
	if running.due != 0 && s.hasTables() {
		if request, found := bytes.CutPrefix(text, []byte(convertMethod+" ")); found {
			return s.tables.convert(list, request)
		}
	}
	m, err := s.prepare(text, commandMethod)
	if err != nil {
		return append(list, err.Error()...), statusBadCall
	}
	list, err = s.call(m, list)
	if err == nil {
		return list, statusOK
	}
	var topic notYet
	if errors.As(err, &topic) {
		return append(list, topic...), statusNotYet | statusUndo
	}
	return append(list, err.Error()...), statusRefused | statusUndo
}

func (s *service) query(text []byte) error {
	m, err := s.prepare(text, queryMethod)
	if err != nil {
		return fmt.Errorf("%s%w", badQuery, err)
	}
	list, err := s.call(m, out.AvailableBuffer())
	out.Write(list)
	if topic := notYet(""); err != nil && errors.As(err, &topic) {
		return errors.New(queryWaits + string(topic))
	}
	return err
}

// prepare looks up the method of a call and decodes its arguments.
func (s *service) prepare(text []byte, kind methodKind) (*Method, error) {
	name, given, _ := bytes.Cut(text, []byte{' '})
	m := s.byName[string(name)]
	if m == nil || m.kind != kind && (m.kind != timerMethod || running.due == 0) {
		return nil, fmt.Errorf("there is no %s %.*q; there are %s", kind, maxShown, name, s.known(kind))
	}
	a := m.arguments
	if a == nil {
		a = &noArguments
	}
	if failure := a.read(given, m.name == onMembers); failure != nil {
		return nil, fmt.Errorf("%s: %w", m.name, failure)
	}
	return m, nil
}

// call runs a method and stores the rows that it changed.
func (s *service) call(m *Method, list []byte) ([]byte, error) {
	if s.hasTables() {
		return s.tables.call(m, list)
	}
	return m.call(list)
}

// call runs the method with the decoded arguments, and appends the result to list on success.
func (m *Method) call(list []byte) ([]byte, error) {
	var results []reflect.Value
	if m.arguments == nil {
		results = m.function.Call(nil)
	} else {
		results = m.function.Call([]reflect.Value{m.arguments.called.value})
	}
	if last := len(results) - 1; m.mayRefuse && !results[last].IsNil() {
		return list, results[last].Interface().(error)
	}
	if m.result == nil {
		return append(list, "null"...), nil
	}
	m.result.value.Set(results[0])
	return appendFor(forResult, list, m.result.plan, m.result.at), nil
}

// appendValue appends the JSON of a result, an event or an argument.
func appendValue(list []byte, p *plan, at unsafe.Pointer) []byte {
	return appendFor(forClient, list, p, at)
}

func appendFor(use use, list []byte, p *plan, at unsafe.Pointer) []byte {
	w := writer{pass: plainPass, use: use, typed: true, out: list}
	if w.value(p, at); w.err != nil {
		panic(fmt.Sprintf("a %v cannot be encoded: %v", p.typ, w.err))
	}
	return w.out
}

func appendAny(list []byte, value any) []byte {
	return appendValue(list, planFor[any](), unsafe.Pointer(&value))
}

func appendSized(list []byte, text string) []byte {
	return append(binary.LittleEndian.AppendUint32(list, uint32(len(text))), text...)
}

// setSize writes the length prefix at list[at:at+4], which covers the rest of the list.
func setSize(list []byte, at int) []byte {
	binary.LittleEndian.PutUint32(list[at:], uint32(len(list)-at-4))
	return list
}

//go:linkname declareSchema
//go:wasmimport coracle:fsm/methods@0.1.0 declare
func declareSchema(schema string)

//go:linkname due
//go:wasmimport coracle:fsm/methods@0.1.0 due
func due() uint64

//go:linkname clientAt
//go:wasmimport coracle:fsm/methods@0.1.0 client
func clientAt(position uint32, name *[3]uint32)
