// Package coracle makes a replicated state machine of a type: with named methods by [Serve], or with Apply and Query by [Run].
package coracle

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"reflect"
	"runtime"
	_ "unsafe" // for go:linkname
)

// Version is what the machine says of itself, for people. Set it before Run.
var Version = "0.1.0"

// Run makes a machine of a pointer to its state. That is all that main has to do.
//
// Apply answers a command and may change the state. Query answers a question and may not. An error refuses what was
// asked, and undoes what Apply has changed.
// Commands and questions are JSON, or text where their type takes text; a []byte gets them as they are. Answers are written
// in the same way.
//
// Snapshots have the state as JSON, unless it has the methods Snapshot(io.Writer) error and Restore(io.Reader) error. Register, Hook
// and Old say more about that.
func Run[S, C, R, Q, A any, M interface {
	*S
	Apply(command C) (R, error)
	Query(question Q) (A, error)
}](machine M) {
	state, dispatch = machine, &plain{answers(machine.Apply), answers(machine.Query)}
}

// Index returns the log index of the command. It never falls, but commands that came together have the same.
func Index() uint64 {
	if hosted {
		return index()
	}
	return staged.index
}

// Config returns a setting of the state machine, or "".
func Config(key string) string {
	var value [3]uint32
	if !hosted {
		return staged.config[key]
	}
	config(key, &value)
	return string(lent[:value[2]])
}

// Caller returns the name of the access token with which the command was given, or "".
func Caller() string {
	if !hosted {
		return staged.caller
	}
	if dispatch == nil {
		return ""
	}
	return dispatch.caller()
}

// Client is the former name of [Caller].
//
// Deprecated: Use [Caller].
func Client() string { return Caller() }

// hosted is false in tests, which run without Coracle.
const hosted = runtime.GOARCH == "wasm"

var (
	state    any
	dispatch dispatcher
	out      bytes.Buffer
	// lent is the list that the host has handed over last.
	lent []byte
)

// A dispatcher answers the host for one kind of machine. The host treats a plugin by what it imports, and the linker drops the kind
// that main does not make, with its imports; it drops caller too, unless the author asks.
type dispatcher interface {
	describe()
	// apply and query add their answer to out.
	apply(frame []byte)
	query(text []byte) error
	caller() string
}

// plain is a machine with one Apply.
type plain struct{ command, question func(text []byte) error }

func (*plain) describe() {}

func (p *plain) apply(frame []byte) {
	out.Write(frame[:4])
	for frame = frame[4:]; len(frame) > 0; {
		end := 4 + binary.LittleEndian.Uint32(frame)
		begin := out.Len()
		out.Write([]byte{0, 0, 0, 0, 0})
		err := p.command(frame[4:end])
		if err != nil {
			out.WriteString(err.Error())
		}
		outcome := out.Bytes()[begin:]
		if err != nil {
			outcome[0] = 1
		}
		binary.LittleEndian.PutUint32(outcome[1:], uint32(len(outcome)-5))
		frame = frame[end:]
	}
}

func (p *plain) query(text []byte) error { return p.question(text) }

func (*plain) caller() string {
	var name [3]uint32
	if hosted {
		client(&name)
	}
	return string(lent[:name[2]])
}

func answers[C, R any](method func(C) (R, error)) func([]byte) error {
	commandTypes = append(commandTypes, reflect.TypeFor[C]())
	return func(text []byte) error {
		command, err := parse[C](text)
		if err != nil {
			return fmt.Errorf("malformed: %w", err)
		}
		answer, err := method(command)
		if err == nil {
			write(answer)
		}
		return err
	}
}

//go:linkname index
//go:wasmimport coracle:fsm/environment@0.1.0 index
func index() uint64

//go:linkname config
//go:wasmimport coracle:fsm/environment@0.1.0 config
func config(key string, value *[3]uint32)

//go:linkname client
//go:wasmimport coracle:fsm/caller@0.1.0 client
func client(name *[3]uint32)
