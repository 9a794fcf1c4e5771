// Package native connects the SDK to coracletest without adding to the public API of either.
package native

// World is the environment that a node would provide to the machine during a call.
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

// An Outcome is the result of a call that did not panic.
type Outcome struct {
	Status Status
	// Text is the result, the reason or the topic.
	Text string
	// Undo is true if a node would roll back the plugin's memory.
	Undo bool
	// Effects is encoded as described in docs/reference/contract.md.
	Effects []byte
}

// A Machine is the instance created by one run of main. Only one Machine in the process may be in use at a time.
type Machine interface {
	State() any
	// HasMethods is false for a machine created with coracle.Run.
	HasMethods() bool
	// Kind is "command", "query" or "timer", or "" if there is no such method.
	Kind(method string) string
	// Methods lists the methods of the given kinds, for error messages.
	Methods(kinds ...string) string
	// Spell encodes a method's arguments as JSON, and panics on failure.
	Spell(method string, arguments any) string
	// TimerKey returns the same key for two commands if a node treats them as the same timer.
	TimerKey(command string) string
	Apply(world World, command string) Outcome
	Query(world World, question string) Outcome
	Snapshot(world World) ([]byte, error)
}

// Start runs main, and restores a snapshot unless that is nil. The SDK sets it.
var Start func(world World, main func(), saved []byte) (Machine, error)
