package coracle

// A stage holds the values that replace the host's environment in unit tests.
type stage struct {
	isSet  bool
	time   int64
	index  uint64
	caller string
	config map[string]string
}

// staged is the environment of the harness call in progress.
var staged stage

// isDirectCall reports whether a test is calling a method without a harness. Effects are then discarded.
func isDirectCall() bool { return !hosted && !staged.isSet && !running.isCommand }
