package coracle

import (
	"bytes"
	secure "crypto/rand"
	"encoding/binary"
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
	_ "time/tzdata" // a plugin has no files in which time.LoadLocation could find a zone
	"unsafe"
)

// What follows is the contract in its binary form: a list is an address and a size, and a function with more than one
// number to answer gives the address of them.

//go:wasmexport coracle:fsm/machine@0.1.0#describe
func describe() *[4]uint32 {
	defer explain()
	begin()
	enableVersion5()
	dispatch.describe()
	lend(0, []byte(strings.ToLower(reflect.TypeOf(state).Elem().Name())))
	lend(2, []byte(Version))
	return &answer
}

//go:wasmexport coracle:fsm/machine@0.1.0#init
func initialise() *[4]uint32 {
	defer explain()
	if err := begin(); err != nil {
		return result(err)
	}
	return result(served.open(func() error { return nil }))
}

//go:wasmexport coracle:fsm/machine@0.1.0#apply
func applyFrame(_, size uint32) *[4]uint32 {
	defer explain()
	out.Reset()
	dispatch.apply(lent[:size])
	collect()
	lend(0, out.Bytes())
	return &answer
}

//go:wasmexport coracle:fsm/machine@0.1.0#query
func queryText(_, size uint32) *[4]uint32 {
	defer explain()
	out.Reset()
	// The host undoes every query, so there is no garbage to collect.
	return result(dispatch.query(lent[:size]))
}

//go:wasmexport coracle:fsm/machine@0.1.0#snapshot
func snapshot(to sink) *[4]uint32 {
	defer explain()
	if state, ok := state.(ownForm); ok {
		collectAll()
		return result(state.Snapshot(to))
	}
	chunks, err := kept.save()
	if err == nil {
		for _, chunk := range chunks {
			to.Write(chunk)
		}
		to.Write(kept.stringMarks())
	}
	return result(err)
}

//go:wasmexport coracle:fsm/machine@0.1.0#restore
func restore(from source) *[4]uint32 {
	defer explain()
	if err := begin(); err != nil {
		return result(err)
	}
	// The heap grows all the time, to a size that is not known yet.
	setPercent(restoringPercent)
	defer collectAll()
	if state, ok := state.(ownForm); ok {
		return result(served.open(func() error { return state.Restore(from) }))
	}
	saved := from.all()
	runtime.GC()
	err := served.open(func() error {
		if served.hasTables() {
			served.tables.findOtherReferences(kept)
		}
		return kept.load(saved)
	})
	if wrong, isFault := err.(*fault); isFault && Config("coracle.unknown_field") != "" {
		err = wrong.report()
	}
	return result(err)
}

// kept is nil for a state that has a form of its own.
var kept *keeper

// ownForm is a state that goes into snapshots in a form of its own.
type ownForm interface {
	Snapshot(io.Writer) error
	Restore(io.Reader) error
}

// begin runs main, in a world that is the same on all replicas. An error says what is wrong with the state or the methods.
func begin() (err error) {
	joinLines(&line, uint32(len(line)))
	log.SetFlags(0)
	log.SetOutput(os.Stdout)
	globalRand = rand.New(entropy{})
	oldGlobalRand.Store(old.New(entropy{}))
	beforePass = collectAll
	main()
	if zone := os.Getenv("TZ"); zone != "" && zone != "UTC" {
		return fmt.Errorf("TZ=%s cannot be honoured, because local time is UTC in a state machine; use time.LoadLocation", zone)
	}
	if err := served.err(); err != nil {
		return err
	}
	if _, ok := state.(ownForm); ok {
		return nil
	}
	kept, err = keep(state)
	return err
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

// all needs twice the size of the state in memory. A list that grows would leave five times that behind.
func (s source) all() []byte {
	var chunks [][]byte
	for {
		var list [2]uint32
		if readFrom(s, chunkBytes, &list); list[1] == 0 {
			return bytes.Join(chunks, nil)
		}
		chunks = append(chunks, lent)
	}
}

//go:wasmimport coracle:fsm/state@0.1.0 [method]sink.write
func writeTo(s sink, text *byte, size uint32)

//go:wasmimport coracle:fsm/state@0.1.0 [method]source.read
func readFrom(s source, most uint32, list *[2]uint32)

//go:wasmimport coracle:fsm/version5@0.1.0 enable
func enableVersion5()

//go:wasmimport wasi_snapshot_preview1 coracle_line
func joinLines(line *[4096]byte, size uint32)

//go:wasmimport wasi_snapshot_preview1 coracle_quiet
func stopClock(stopped uint32)
