package coracle

import (
	"bytes"
	"cmp"
	secure "crypto/rand"
	"encoding"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	old "math/rand"
	"math/rand/v2"
	"os"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"unsafe"
)

// What follows is the contract in its binary form: a list is an address and a size, and a function with more than one
// number to answer gives the address of them.

//go:wasmexport coracle:fsm/machine@0.1.0#describe
func describe() *[4]uint32 {
	defer explain()
	begin()
	lend(0, []byte(strings.ToLower(reflect.TypeOf(state).Elem().Name())))
	lend(2, []byte(Version))
	return &answer
}

//go:wasmexport coracle:fsm/machine@0.1.0#init
func initialise() *[4]uint32 {
	defer explain()
	return result(begin())
}

//go:wasmexport coracle:fsm/machine@0.1.0#apply
func applyFrame(_, size uint32) *[4]uint32 {
	defer explain()
	frame := lent[:size]
	out.Reset()
	out.Write(frame[:4])
	for frame = frame[4:]; len(frame) > 0; {
		end := 4 + binary.LittleEndian.Uint32(frame)
		begin := out.Len()
		out.Write([]byte{0, 0, 0, 0, 0})
		err := apply(frame[4:end])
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
	lend(0, out.Bytes())
	return &answer
}

//go:wasmexport coracle:fsm/machine@0.1.0#query
func queryText(_, size uint32) *[4]uint32 {
	defer explain()
	out.Reset()
	return result(query(lent[:size]))
}

//go:wasmexport coracle:fsm/machine@0.1.0#snapshot
func snapshot(to sink) *[4]uint32 {
	defer explain()
	if state, ok := state.(writer); ok {
		return result(state.Snapshot(to))
	}
	// Sorting takes three times as long while the collector is at work.
	runtime.GC()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	out.Reset()
	err := encode(state)
	// JSON has this in the place of bytes that are no text.
	lost := []byte(`\ufffd`)
	if bytes.Contains(out.Bytes(), lost) && bytes.Contains(bytes.ReplaceAll(out.Bytes(), []byte(`\\`), nil), lost) {
		err = errors.New("a string in the state is not UTF-8; a []byte would keep it")
	}
	to.Write(out.Bytes())
	return result(err)
}

//go:wasmexport coracle:fsm/machine@0.1.0#restore
func restore(from source) *[4]uint32 {
	defer explain()
	if err := begin(); err != nil {
		return result(err)
	}
	if state, ok := state.(writer); ok {
		return result(state.Restore(from))
	}
	saved, err := io.ReadAll(from)
	if err != nil {
		return result(err)
	}
	forget(reflect.ValueOf(state).Elem(), func() []byte { return saved })
	decoder := json.NewDecoder(bytes.NewReader(saved))
	decoder.DisallowUnknownFields()
	return result(decoder.Decode(state))
}

// writer is a state that goes into snapshots in a form of its own.
type writer interface {
	Snapshot(io.Writer) error
	Restore(io.Reader) error
}

// begin runs main, in a world that is the same on all replicas. An error says what is wrong with the state.
func begin() error {
	joinLines(&line, uint32(len(line)))
	log.SetFlags(0)
	log.SetOutput(os.Stdout)
	globalRand = rand.New(entropy{})
	oldGlobalRand.Store(old.New(entropy{}))
	main()
	if _, ok := state.(writer); ok {
		return nil
	}
	return lost(reflect.TypeOf(state), "", map[reflect.Type]bool{})
}

//go:linkname main main.main
func main()

// entropy gives the numbers of the log entry, so that they are the same everywhere, and new in each. Go's own generator would
// begin anew with the same ones after each snapshot.
type entropy struct{}

func (entropy) Uint64() uint64 {
	var number [8]byte
	secure.Read(number[:])
	return binary.LittleEndian.Uint64(number[:])
}

func (e entropy) Int63() int64 { return int64(e.Uint64() >> 1) }

func (entropy) Seed(int64) {}

//go:linkname globalRand math/rand/v2.globalRand
var globalRand *rand.Rand

//go:linkname oldGlobalRand math/rand.globalRandGenerator
var oldGlobalRand atomic.Pointer[old.Rand]

// lost finds what JSON would leave out or change in silence.
func lost(t reflect.Type, path string, seen map[reflect.Type]bool) error {
	pointer := reflect.PointerTo(t)
	if seen[t] || pointer.Implements(reflect.TypeFor[json.Unmarshaler]()) || pointer.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()) {
		return nil
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return lost(t.Elem(), path, seen)
	case reflect.Interface:
		return fmt.Errorf("the state has a value of the type %v in%s, and snapshots do not say what it holds", t, path)
	case reflect.Struct:
		for i := range t.NumField() {
			field := t.Field(i)
			path := path + " " + field.Name
			if field.Tag.Get("json") == "-" {
				continue
			}
			if !field.IsExported() && !field.Anonymous {
				return fmt.Errorf("the state has a field%s that is not exported, so snapshots would not have it", path)
			}
			if err := lost(field.Type, path, seen); err != nil {
				return err
			}
		}
	}
	return nil
}

// forget empties what main has filled, for JSON only adds to it. A field that is new keeps its first value: saved has nothing
// for it. To look there takes long, and most fields are empty anyway.
func forget(v reflect.Value, saved func() []byte) {
	switch v.Kind() {
	case reflect.Map:
		if v.Len() == 0 || saved() != nil {
			v.Set(reflect.MakeMap(v.Type()))
		}
	case reflect.Slice, reflect.Pointer:
		if !v.IsNil() && saved() != nil {
			v.SetZero()
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() && field.Tag.Get("json") != "-" {
				forget(v.Field(i), func() []byte { return member(saved(), field) })
			}
		}
	}
}

// member returns what a saved object has for a field, or nil. A field that is left out when it is empty has null.
func member(object []byte, field reflect.StructField) []byte {
	name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
	var members map[string]json.RawMessage
	if json.Unmarshal(object, &members); members == nil || field.Anonymous && name == "" {
		return object
	}
	for key, value := range members {
		if strings.EqualFold(key, cmp.Or(name, field.Name)) {
			return value
		}
	}
	if strings.Contains(options, "omit") {
		return []byte("null")
	}
	return nil
}

// explain ends the call after a panic, and says in the log where it was.
func explain() {
	if reason := recover(); reason != nil {
		fmt.Fprintf(os.Stderr, "panic: %v\n%s", reason, debug.Stack())
		os.Exit(2)
	}
}

var (
	answer [4]uint32
	line   [4096]byte
)

func lend(at int, list []byte) {
	answer[at], answer[at+1] = uint32(uintptr(unsafe.Pointer(unsafe.SliceData(list)))), uint32(len(list))
}

func result(err error) *[4]uint32 {
	answer[0] = 0
	if err != nil {
		answer[0] = 1
		out.Reset()
		out.WriteString(err.Error())
	}
	lend(1, out.Bytes())
	return &answer
}

// allocate makes room for a list of the host. It may call no function of the host, and the collector would ask for the time.
//
//go:wasmexport cabi_realloc
func allocate(_, _, _, size uint32) unsafe.Pointer {
	stopClock(1)
	lent = make([]byte, size)
	stopClock(0)
	return unsafe.Pointer(unsafe.SliceData(lent))
}

type sink uint32

func (s sink) Write(text []byte) (int, error) {
	for left := text; len(left) > 0; {
		size := min(len(left), 1<<20)
		writeTo(s, &left[0], uint32(size))
		left = left[size:]
	}
	return len(text), nil
}

type source uint32

func (s source) Read(into []byte) (int, error) {
	var list [2]uint32
	readFrom(s, uint32(len(into)), &list)
	if list[1] == 0 {
		return 0, io.EOF
	}
	return copy(into, lent), nil
}

//go:wasmimport coracle:fsm/state@0.1.0 [method]sink.write
func writeTo(s sink, text *byte, size uint32)

//go:wasmimport coracle:fsm/state@0.1.0 [method]source.read
func readFrom(s source, most uint32, list *[2]uint32)

//go:wasmimport wasi_snapshot_preview1 coracle_line
func joinLines(line *[4096]byte, size uint32)

//go:wasmimport wasi_snapshot_preview1 coracle_quiet
func stopClock(stopped uint32)
