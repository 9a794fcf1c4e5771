package coracletest

// Lets a test inspect a machine's outgoing messages and answer them.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"machine/coracle"
	"machine/coracle/internal/native"
	"slices"
	"strings"
	"unicode/utf8"
)

// A Message is a message that the machine sent. Arguments is JSON.
type Message struct{ Link, Method, Arguments string }

type queuedMessage struct {
	number                  int
	link, command, callback string
	when                    byte
}

const (
	noAnswer, bouncedAnswer = 0, 1
	maxAnswerBytes          = 64 << 10
	maxResultDepth          = 125
	answerMark              = ` { "answer":`
)

// undecided lists the 4xx status codes that do not count as a refusal.
var undecided = []int{401, 403, 408, 409, 425, 429, 499}

// Sent returns the messages that have no answer yet, the oldest first.
func Sent(h *Harness) (messages []Message) {
	for _, message := range h.outbox {
		method, arguments, _ := strings.Cut(message.command, " ")
		// Remove the tabs that mark durations, so that tests can compare plain JSON.
		messages = append(messages, Message{message.link, method, strings.ReplaceAll(arguments, "\t", "")})
	}
	return messages
}

// SetQueueFull makes the queue of a link full, or gives it space again. While the queue is full, a call that sends on
// the link is undone and returns a [*NotYet], and a timer is dormant.
func SetQueueFull(h *Harness, link string, full bool) {
	if full {
		h.fullLinks = append(h.fullLinks, link)
		return
	}
	h.fullLinks = slices.DeleteFunc(h.fullLinks, func(other string) bool { return other == link })
	for _, timer := range h.timers {
		if timer.blockedBy == link {
			timer.isDormant = false
		}
	}
}

// fullLink returns the first link on which the effects send although its queue is full, or "".
func (h *Harness) fullLink(effects []byte) string {
	if len(h.fullLinks) == 0 {
		return ""
	}
	trial := Harness{machine: h.machine}
	trial.applyEffects("", effects, nil)
	for _, message := range trial.outbox {
		if slices.Contains(h.fullLinks, message.link) {
			return message.link
		}
	}
	return ""
}

// Answer answers the oldest message on a link, filling in Link and ID. If the callback fails, Answer returns its error
// and keeps the answer as a dormant timer. It fails the test if no message is pending or the outcome is invalid.
func Answer(h *Harness, link string, answer coracle.Answer) error {
	h.t.Helper()
	at := h.oldest(link)
	if at < 0 {
		h.t.Fatalf("no message is pending on the link %q; use Sent to list the pending messages", link)
	}
	if answer.Unknown() && answer.Outcome != coracle.OutcomeUnknown {
		h.t.Fatalf("invalid outcome %q: expected ok, refused, failed or unknown", answer.Outcome)
	}
	message := h.outbox[at]
	h.outbox = slices.Delete(h.outbox, at, at+1)
	if message.when == noAnswer || message.when == bouncedAnswer && answer.OK() {
		return nil
	}
	answer.Link, answer.ID = link, fmt.Sprintf("msg_%032x", message.number)
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	h.must(encoder.Encode(truncated(answer)))
	method, others, _ := strings.Cut(message.callback, " {")
	if others != "}" {
		others = "," + others
	}
	// First deliver older answers whose callbacks failed and were rescheduled by an upgrade.
	h.fireThrough(isAnswer)
	timer := &pendingTimer{
		command: method + answerMark + strings.TrimSpace(text.String()) + others, ready: h.world.Time,
		due: h.world.Time,
	}
	_, err := h.run(timer.command, false, timer)
	if err != nil {
		h.timers.keepDormant(timer)
	}
	return err
}

// Respond is like [Answer], but takes the final HTTP response of a webhook.
func Respond(h *Harness, link string, status int, body string) error {
	h.t.Helper()
	answer := coracle.Answer{
		Outcome: coracle.OutcomeUnknown, Reason: fmt.Sprint("the server has answered ", status), Status: status,
		Body: body,
	}
	if status/100 == 2 {
		answer.Outcome, answer.Reason = coracle.OutcomeOK, ""
	} else if status/100 == 4 && !slices.Contains(undecided, status) {
		answer.Outcome = coracle.OutcomeRefused
	}
	return Answer(h, link, answer)
}

func truncated(answer coracle.Answer) coracle.Answer {
	if len(answer.Result) > maxAnswerBytes || depthOf(answer.Result) > maxResultDepth {
		answer.Result, answer.Truncated = nil, true
	}
	for _, text := range []*string{&answer.Reason, &answer.Body} {
		if len(*text) > maxAnswerBytes {
			// A character that is cut becomes a single replacement character.
			*text, answer.Truncated = strings.ToValidUTF8((*text)[:maxAnswerBytes], string(utf8.RuneError)), true
		}
	}
	return answer
}

func depthOf(result json.RawMessage) (deepest int) {
	decoder, depth := json.NewDecoder(bytes.NewReader(result)), 0
	decoder.UseNumber()
	for token, err := decoder.Token(); err == nil; token, err = decoder.Token() {
		switch token {
		case json.Delim('['), json.Delim('{'):
			depth++
		case json.Delim(']'), json.Delim('}'):
			depth--
		}
		deepest = max(deepest, depth)
	}
	return deepest
}

func (h *Harness) oldest(link string) int {
	return slices.IndexFunc(h.outbox, func(message queuedMessage) bool { return message.link == link })
}

func isAnswer(timer string) bool { return strings.HasPrefix(timer, methodOf(timer)+answerMark) }

// checkCallbacks refuses an upgrade to a machine that lacks the callback for an outstanding answer.
func (h *Harness) checkCallbacks(next native.Machine) error {
	var methods []string
	for _, message := range h.outbox {
		methods = append(methods, methodOf(message.callback))
	}
	for _, timer := range h.timers {
		if isAnswer(timer.command) {
			methods = append(methods, methodOf(timer.command))
		}
	}
	for _, method := range methods {
		if method != "" && next.Kind(method) != "timer" {
			return &Refused{"an outstanding answer needs the callback " + method + "; keep it as a coracle.Timer"}
		}
	}
	return nil
}
