package coracle

// Defines the answer that the sender of a message receives. See docs/reference/contract-messages.md for the format.

import (
	"encoding/json"
	"fmt"
	"reflect"
)

// An Outcome is the result of delivering a message.
type Outcome string

// The outcomes of a message. OutcomeRefused and OutcomeFailed guarantee that the message was not applied.
const (
	OutcomeOK      Outcome = "ok"
	OutcomeRefused Outcome = "refused"
	OutcomeFailed  Outcome = "failed"
	OutcomeUnknown Outcome = "unknown"
)

// An Answer reports the outcome of a message. The callback passed to [Then] or [Bounced] receives it in the Answer
// field of its arguments.
type Answer struct {
	_    AllowUnknownFields
	Link string `json:"link"`
	// ID identifies the message. A webhook receives the ID in the webhook-id header.
	ID      string  `json:"id"`
	Outcome Outcome `json:"outcome"`
	// Result is the value that the receiving fsm's method returned, or null.
	Result json.RawMessage `json:"result"`
	// Reason is a human-readable explanation of an outcome other than OutcomeOK.
	Reason string `json:"reason"`
	// Status and Body are the HTTP status code and body of a webhook's response.
	Status int    `json:"status"`
	Body   string `json:"body"`
	// Truncated is true if a size limit caused Body or Reason to be shortened, or Result to be omitted.
	Truncated bool `json:"truncated"`
}

// OK reports whether the message was applied.
func (a Answer) OK() bool { return a.Outcome == OutcomeOK }

// NotApplied reports whether the message was definitely not applied, so that compensation such as a refund is safe.
func (a Answer) NotApplied() bool { return a.Outcome == OutcomeRefused || a.Outcome == OutcomeFailed }

// Unknown reports whether the outcome is uncertain: the message may or may not have been applied.
func (a Answer) Unknown() bool { return !a.OK() && !a.NotApplied() }

// DecodeResult decodes Result into a variable, ignoring unknown fields. It accepts everything that json.Unmarshal
// accepts. If the variable has its zero value, DecodeResult also accepts the formats that other SDKs use for times,
// durations and maps, and matches a name such as user_id to an untagged field UserID.
func (a Answer) DecodeResult(into any) error {
	variable := reflect.ValueOf(into)
	// The SDK's decoder cannot merge into existing maps and pointers, so use json.Unmarshal for a non-zero variable.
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

// DecodeBody decodes the body of a webhook's response with json.Unmarshal.
func (a Answer) DecodeBody(into any) error { return json.Unmarshal([]byte(a.Body), into) }
