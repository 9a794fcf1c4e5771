package coracletest

import "fmt"

// Refused is returned when the machine refuses a call. As with a real client, only the text of the error is preserved.
type Refused struct{ Reason string }

func (r *Refused) Error() string { return r.Reason }

// NotYet is the error of a call that may succeed after an event on the topic.
type NotYet struct{ Topic string }

func (n *NotYet) Error() string { return "not yet: waiting for " + n.Topic }

// BadCall is returned when the method does not exist or the arguments are invalid. The method has not run.
type BadCall struct{ Reason string }

func (b *BadCall) Error() string { return b.Reason }

// Trap is the error of a call that has panicked. The call is undone.
type Trap struct {
	// Call is the method, or the first word of the command.
	Call string
	// Value is the argument of panic.
	Value any
	Stack string
}

func (t *Trap) Error() string { return fmt.Sprintf("%s has a bug: %v\n%s", t.Call, t.Value, t.Stack) }
