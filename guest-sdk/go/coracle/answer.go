package coracle

// What the sender of a message is told. docs/reference/contract-messages.md has the format.

import (
	"encoding/json"
	"fmt"
	"reflect"
)

// An Outcome is what became of a message.
type Outcome string

// A message that is refused or has failed is certainly not applied.
const (
	OutcomeOK      Outcome = "ok"
	OutcomeRefused Outcome = "refused"
	OutcomeFailed  Outcome = "failed"
	OutcomeUnknown Outcome = "unknown"
)

// An Answer comes to the method that [Then] or [Bounced] names, in its argument Answer.
type Answer struct {
	_    AllowUnknownFields
	Link string `json:"link"`
	// ID is that of the message, which a hook sends as webhook-id.
	ID      string  `json:"id"`
	Outcome Outcome `json:"outcome"`
	// Result is what an fsm's method has returned, or null.
	Result json.RawMessage `json:"result"`
	// Reason tells people why it is not OK.
	Reason string `json:"reason"`
	// Status and Body are those of a hook's response.
	Status int    `json:"status"`
	Body   string `json:"body"`
	// Truncated tells that the body or reason is cut, or that the result is left out.
	Truncated bool `json:"truncated"`
}

// OK tells whether the message is applied.
func (a Answer) OK() bool { return a.Outcome == OutcomeOK }

// NotApplied tells whether the message is certainly not applied, so that a refund is safe.
func (a Answer) NotApplied() bool { return a.Outcome == OutcomeRefused || a.Outcome == OutcomeFailed }

// Unknown tells whether the message may be applied or not.
func (a Answer) Unknown() bool { return !a.OK() && !a.NotApplied() }

// DecodeResult reads the result into a variable, and ignores fields that the receiver has gained. It takes all that
// json.Unmarshal takes. A zero variable also takes the times, durations and maps of other languages, and user_id for an
// untagged field UserID.
func (a Answer) DecodeResult(into any) error {
	variable := reflect.ValueOf(into)
	// Only json.Unmarshal adds to the maps and pointers that a variable already has.
	if variable.Kind() != reflect.Pointer || variable.IsNil() || !variable.Elem().IsZero() {
		return json.Unmarshal(a.Result, into)
	}
	r := reader{scanner: scanner{text: a.Result, limit: maxCommandDepth}, isAnswer: true}
	r.value(planOf(variable.Type().Elem()), variable.UnsafePointer())
	if r.end(); r.err == nil {
		return nil
	}
	variable.Elem().SetZero()
	if err := json.Unmarshal(a.Result, into); err != nil {
		return fmt.Errorf("%w (%w)", r.err, err)
	}
	return nil
}

// DecodeBody reads a hook's body as json.Unmarshal does.
func (a Answer) DecodeBody(into any) error { return json.Unmarshal([]byte(a.Body), into) }
