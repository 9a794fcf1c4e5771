// Package native joins the SDK and coracletest, so that what one needs of the other is not public.
package native

// World is what a node would tell the machine during a call.
type World struct {
	// Time and Due are in nanoseconds since the Unix epoch. Due is 0 unless a timer calls.
	Time, Due int64
	Index     uint64
	Caller    string
	Config    map[string]string
	Store     *Store
}

// A Status tells how a call has ended.
type Status byte

// The statuses of docs/reference/contract.md.
const (
	OK Status = iota
	Refused
	NotYet
	BadCall
)

// An Outcome is the end of a call without a panic.
type Outcome struct {
	Status Status
	// Text is the result, the reason or the topic.
	Text string
	// Undo is set if a node would put the memory back.
	Undo bool
	// Effects are spelled as in docs/reference/contract.md.
	Effects []byte
}

// A Machine is what one run of main has made. Only one of all may be in use at a time.
type Machine interface {
	State() any
	// HasMethods is false for a machine with one Apply.
	HasMethods() bool
	// Kind is "command", "query" or "timer", or "" if there is no such method.
	Kind(method string) string
	// Methods lists those of some kinds.
	Methods(kinds ...string) string
	// Spell writes arguments as JSON. It panics if it cannot.
	Spell(method string, arguments any) string
	// TimerKey is equal for two commands if a node takes them for the same timer.
	TimerKey(command string) string
	Apply(world World, command string) Outcome
	Query(world World, question string) Outcome
	Snapshot(world World) ([]byte, error)
}

// Start runs main, and restores a snapshot unless that is nil. The SDK sets it.
var Start func(world World, main func(), saved []byte) (Machine, error)
