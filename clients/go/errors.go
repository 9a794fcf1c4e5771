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
	// ErrRefused means that the machine said no.
	ErrRefused = errors.New("refused")
	// ErrNotYet means that the machine said "not yet", and the time to wait is over. It is also an ErrRefused.
	ErrNotYet = fmt.Errorf("%w: not yet", ErrRefused)
	// ErrNotApplied means that the call had no effect and never will.
	ErrNotApplied = errors.New("not applied")
	// ErrBadCall means that there is no such method, or the arguments do not fit it. It is also an ErrNotApplied.
	ErrBadCall = fmt.Errorf("%w: bad call", ErrNotApplied)
	// ErrUnknown means that the command may have been applied, or may still be, but at most once.
	ErrUnknown = errors.New("the outcome is unknown")
	// ErrGap means that events are missing: query again, and watch from the index of that.
	ErrGap = errors.New("events are missing")
)

// Error is any error of this package.
type Error struct {
	// Code is one of docs/reference/http.md, or of docs/authors/clients.md.
	Code    string
	Message string
	// Reason is the machine's own, with ErrRefused.
	Reason string
	// Topic is what the call waits for, with ErrNotYet.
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

// Is tells the kind.
func (e *Error) Is(target error) bool { return errors.Is(e.kind, target) }

// Unwrap gives the error of the context, if that has ended the call.
func (e *Error) Unwrap() error { return e.cause }

// problem is why a request has failed, in a node's words or in ours.
type problem struct {
	code, detail, reply string
	unknown, retryable  bool
	index               uint64
	cause               error
}

var closed = &problem{code: "closed", detail: "the client or the watcher is closed"}

func lost(format string, values ...any) *problem {
	return &problem{code: "no-answer", detail: fmt.Sprintf(format, values...), unknown: true, retryable: true}
}

func cancelled(cause error) *problem {
	return &problem{code: "cancelled", detail: cause.Error(), cause: cause}
}

func badCall(format string, values ...any) error {
	return &Error{Code: "bad-call", Message: fmt.Sprintf(format, values...), kind: ErrBadCall}
}

// readProblem reads the body of a response with this status, or a part of one.
func readProblem(body []byte, status int) *problem {
	var said struct {
		Type, Detail, Outcome, Hint, Reply string
		Details                            []string
		Retryable                          bool
		Index                              uint64
		Bytes                              []byte `json:"reply_base64"`
	}
	if json.Unmarshal(body, &said) != nil || said.Outcome == "" {
		if status == http.StatusRequestEntityTooLarge {
			return &problem{code: "too-large", detail: "a proxy in front of the node takes no body of this size"}
		}
		// A proxy's page, say, which does not tell how far the request got.
		return lost("the answer is not that of a Coracle node: %.80q", body)
	}
	details := append([]string{said.Detail}, said.Details...)
	if said.Hint != "" {
		details = append(details, said.Hint)
	}
	return &problem{
		code:      said.Type[strings.LastIndexByte(said.Type, ':')+1:],
		detail:    strings.Join(details, "; "),
		reply:     said.Reply + string(said.Bytes),
		unknown:   said.Outcome != "applied" && said.Outcome != "not_applied",
		retryable: said.Retryable,
		index:     said.Index,
	}
}

// err is what the caller is told. inDoubt: a command may have been applied, whatever p says of the last attempt.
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
