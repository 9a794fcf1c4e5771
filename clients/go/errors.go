package coracle

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
)

// The kinds of an [Error], for [errors.Is].
var (
	// ErrRefused means that the state machine refused the call.
	ErrRefused = errors.New("refused")
	// ErrNotYet means that the machine responded "not yet" and the wait time has expired. It also matches ErrRefused.
	ErrNotYet = fmt.Errorf("%w: not yet", ErrRefused)
	// ErrNotApplied means that the call had no effect and never will.
	ErrNotApplied = errors.New("not applied")
	// ErrBadCall means that the method does not exist or the arguments are invalid. It also matches ErrNotApplied.
	ErrBadCall = fmt.Errorf("%w: bad call", ErrNotApplied)
	// ErrUnknown means that the command may have been applied, or may still be, but at most once.
	ErrUnknown = errors.New("the outcome is unknown")
	// ErrGap means that a watch has missed events. Query the state again, and watch from that query's index.
	ErrGap = errors.New("events are missing")
)

// Error describes a failed operation of the client.
type Error struct {
	// Code is an error code listed in docs/reference/http.md or docs/authors/clients.md.
	Code    string
	Message string
	// Reason is the machine's explanation for an ErrRefused.
	Reason string
	// Topic is the event topic that the call was waiting for, for an ErrNotYet.
	Topic string
	// Index is the log index of the outcome, or 0.
	Index uint64

	kind, cause error
}

func (e *Error) Error() string {
	if e.kind == nil {
		return e.Message
	}
	return e.kind.Error() + ": " + e.Message
}

// Is reports whether the error is of the given kind, such as ErrRefused.
func (e *Error) Is(target error) bool { return errors.Is(e.kind, target) }

// Unwrap returns the context's error if the context ended the call.
func (e *Error) Unwrap() error { return e.cause }

// A problem describes a failed request, as reported by a node or detected by the client.
type problem struct {
	code, detail, reply string
	unknown, retryable  bool
	index               uint64
	cause               error
}

var closed = &problem{code: "closed", detail: "the client or the watcher is closed"}

func noResponse(format string, values ...any) *problem {
	return &problem{code: "no-answer", detail: fmt.Sprintf(format, values...), unknown: true, retryable: true}
}

func cancelled(cause error) *problem {
	return &problem{code: "cancelled", detail: cause.Error(), cause: cause}
}

func badCall(format string, values ...any) error {
	return &Error{Code: "bad-call", Message: fmt.Sprintf(format, values...), kind: ErrBadCall}
}

// readProblem parses a JSON problem from a response body, or from one item of a batch or stream.
func readProblem(body []byte, status int) *problem {
	var payload struct {
		Type, Detail, Outcome, Hint, Reply string
		Details                            []string
		Retryable                          bool
		Index                              uint64
		Bytes                              []byte `json:"reply_base64"`
	}
	if json.Unmarshal(body, &payload) != nil || payload.Outcome == "" {
		if status == http.StatusRequestEntityTooLarge {
			return &problem{code: "too-large",
				detail: "the request body exceeds the size limit of a proxy in front of the node"}
		}
		// The body may be a proxy's error page, which does not show whether the request reached a node.
		return noResponse("the response is not from a Coracle node: %.80q", body)
	}
	details := append([]string{payload.Detail}, payload.Details...)
	if payload.Hint != "" {
		details = append(details, payload.Hint)
	}
	return &problem{
		code:      payload.Type[strings.LastIndexByte(payload.Type, ':')+1:],
		detail:    strings.Join(details, "; "),
		reply:     payload.Reply + string(payload.Bytes),
		unknown:   payload.Outcome != "applied" && payload.Outcome != "not_applied",
		retryable: payload.Retryable,
		index:     payload.Index,
	}
}

// err converts the problem to an Error. inDoubt means that some attempt may have applied the command, regardless of p.
func (p *problem) err(inDoubt bool) error {
	e := &Error{Code: p.code, Message: p.detail, Index: p.index, kind: ErrNotApplied, cause: p.cause}
	switch {
	case inDoubt:
		e.kind = ErrUnknown
	case p.code == "not-yet":
		e.kind, e.Reason, e.Topic = ErrNotYet, p.reply, p.reply
		e.Message = fmt.Sprintf("the call waits for an event on %q", p.reply)
	case p.code == "refused":
		e.kind, e.Reason, e.Message = ErrRefused, p.reply, p.reply
	case p.code == "bad-call" || p.code == "unknown-method":
		e.kind = ErrBadCall
	case p.code == "reset" || p.code == "compacted":
		e.kind = ErrGap
	}
	return e
}
