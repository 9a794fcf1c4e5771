package coracletest

// Sending messages, taking their answers, and the harness's part in both.

import (
	"encoding/json"
	"errors"
	"fmt"
	"machine/coracle"
	"strings"
	"testing"
)

type branch struct {
	Money    int
	IsClosed bool
	Answers  []coracle.Answer
	Script   func() `json:"-"`
}

type payment struct {
	ID     string
	Amount int
}

type refund struct {
	Amount int
	Answer coracle.Answer
}

type told struct {
	Answer coracle.Answer
	Odd    *unreadable
}

type unreadable int

func (*unreadable) UnmarshalJSON([]byte) error { return errors.New("unreadable") }

func (b *branch) Transfer(p payment) error {
	coracle.Send("savings", "deposit", p, coracle.Bounced(b.Refund, refund{Amount: p.Amount}))
	if b.Money -= p.Amount; b.Money < 0 {
		return errors.New("not enough money")
	}
	return nil
}

func (b *branch) Deposit(p payment) (string, error) {
	switch p.ID {
	case "bob":
		return "", errors.New("no such account")
	case "late":
		return "", coracle.Wait("opened")
	case "bug":
		panic("bug")
	}
	b.Money += p.Amount
	return coracle.Caller(), nil
}

func (b *branch) Refund(r refund) error {
	if b.IsClosed {
		return errors.New("closed")
	}
	if r.Answer.NotApplied() {
		b.Money += r.Amount
	}
	return nil
}

func (b *branch) Note(t told)  { b.Answers = append(b.Answers, t.Answer) }
func (b *branch) Echo()        { coracle.Send("savings", "echo", nil) }
func (b *branch) Peek()        { b.Echo() }
func (b *branch) Play()        { b.Script() }
func (b *branch) Forged(told)  {}
func (b *branch) Deaf(payment) {}

func serveBranch() {
	b := &branch{Money: 10}
	coracle.Serve(b, coracle.Command(b.Transfer), coracle.Command(b.Deposit), coracle.Command(b.Echo),
		coracle.Command(b.Play),
		coracle.Command(b.Forged), coracle.Timer(b.Refund), coracle.Timer(b.Note), coracle.Timer(b.Deaf),
		coracle.Query(b.Peek))
}

func branchOf(h *Harness) *branch { return h.State().(*branch) }

func twoBranches(t *testing.T) (bank, other *Harness, network *Network) {
	bank, other = New(t, serveBranch), New(t, serveBranch)
	network = NewNetwork(t, map[string]*Harness{"bank": bank, "other": other})
	network.Link("bank", "savings", "other")
	network.Link("other", "savings", "bank")
	return bank, other, network
}

func post(h *Harness, link, method string, arguments any, callback ...coracle.Callback) error {
	branchOf(h).Script = func() { coracle.Send(link, method, arguments, callback...) }
	_, err := h.Call("play", nil)
	return err
}

func askBranch(h *Harness, method, id string) {
	h.must(post(h, "savings", method, Args{"id": id, "amount": 1}, coracle.Then(branchOf(h).Note, told{})))
}

func shows(t *testing.T, words string, values ...any) {
	t.Helper()
	if text := fmt.Sprintf("%v", any(values)); !strings.Contains(text, words) {
		t.Errorf("want %q in %.300q", words, text)
	}
}

func TestTheBytesOfASendAreThoseOfTheContract(t *testing.T) {
	bank := New(t, serveBranch)
	effects := func(call string) string { return string(bank.machine.Apply(bank.world, call).Effects) }
	const link = "[\x03\x07\x00\x00\x00savings"
	shows(t, link+"\x07\x00\x00\x00echo {}\x00]", effects("echo"))
	shows(t, link+"\x1e\x00\x00\x00"+`deposit {"amount":1,"id":"é"}`+"\x01\x13\x00\x00\x00"+`refund {"amount":1}]`,
		effects(`transfer {"id":"é","amount":1}`))
}

func TestATransferArrivesOrIsRefundedAfterARestore(t *testing.T) {
	bank, other, network := twoBranches(t)
	bank.MustCall("transfer", payment{"ann", 3})
	bank.MustCall("transfer", payment{"bob", 4})
	_, err := bank.Call("transfer", payment{"ann", 5})
	shows(t, "not enough money", err)
	shows(t, "needs the callback refund", bank.Upgrade(func() { coracle.Serve(&branch{}) }))
	bank.Restore()
	shows(t, "[2]", network.Deliver())
	shows(t, "[7 13 []]", branchOf(bank).Money, branchOf(other).Money, Sent(bank))
}

func TestOutcomesAreThoseOfANode(t *testing.T) {
	bank, _, network := twoBranches(t)
	for _, id := range []string{"ann", "bob", "late", "bug"} {
		askBranch(bank, "deposit", id)
	}
	askBranch(bank, "peek", "ann")
	network.Deliver()
	bank.Restore()
	for at, want := range []string{"ok fsm:bank", "refused no such", "refused not yet: opened", "failed the receiver",
		"refused bad call"} {
		answer, result := branchOf(bank).Answers[at], ""
		bank.must(answer.DecodeResult(&result))
		shows(t, want, answer.Outcome, result+answer.Reason)
	}
}

func TestAnyResultAndUnknownMembersAreTaken(t *testing.T) {
	bank := New(t, serveBranch)
	const head = `{ "answer":{"link":"a","id":"b","outcome":"ok","reason":"","status":0,"body":"",` +
		`"truncated":false,"new":1,"result":`
	for at, result := range []string{"null", "1e300", `{"~#ref":1}`, `{"a":1,"a":2}`,
		strings.Repeat("[", 125) + strings.Repeat("]", 125)} {
		bank.must(bank.Fire("note", json.RawMessage(head+result+"}}")))
		shows(t, result, string(branchOf(bank).Answers[at].Result))
	}
}

func TestAStatusDecidesTheOutcome(t *testing.T) {
	for status, want := range map[int]string{200: "ok", 402: "refused", 429: "unknown", 500: "unknown"} {
		bank := New(t, serveBranch)
		askBranch(bank, "charge", "ann")
		bank.must(Respond(bank, "savings", status, "7"+strings.Repeat(" ", maxAnswerBytes)+"cut"))
		answer, body := branchOf(bank).Answers[0], 0
		bank.must(answer.DecodeBody(&body))
		shows(t, want+" 7 true", answer.Outcome, body, answer.Truncated)
	}
}

func TestRefusedAnswersStay(t *testing.T) {
	bank := New(t, serveBranch)
	branchOf(bank).IsClosed = true
	for _, outcome := range []coracle.Outcome{"failed", "failed", "unknown"} {
		bank.MustCall("transfer", payment{"ann", 2})
		shows(t, "closed", Answer(bank, "savings", coracle.Answer{Outcome: outcome}))
	}
	for _, want := range []string{"[3 4]", "[0 8]"} {
		bank.Restore()
		bank.Advance(0)
		shows(t, want, len(bank.Timers()), branchOf(bank).Money)
		branchOf(bank).IsClosed = false
	}
}

func TestMistakesAreBugsAtTheSend(t *testing.T) {
	bank := New(t, serveBranch)
	b := branchOf(bank)
	shows(t, "declared with coracle.Timer", post(bank, "a", "b", nil, coracle.Then(b.Forged, told{})))
	shows(t, "declared with coracle.Timer", post(bank, "a", "b", nil, coracle.Callback{}))
	shows(t, "deaf cannot receive an answer", post(bank, "a", "b", nil, coracle.Then(b.Deaf, payment{})))
	shows(t, "leave that field empty", post(bank, "a", "b", nil,
		coracle.Then(b.Note, told{Answer: coracle.Answer{ID: "x"}})))
	shows(t, "the callback note", post(bank, "a", "b", nil, coracle.Then(b.Note, told{Odd: new(unreadable)})))
	shows(t, "one callback", post(bank, "a", "b", nil, coracle.Then(b.Note, told{}), coracle.Bounced(b.Note, told{})))
	shows(t, "not a valid link name", post(bank, "a b", "b", nil))
	shows(t, "is not a valid name", post(bank, "a", "b {}", nil))
	shows(t, "expected a struct", post(bank, "a", "b", []int{1}))
	shows(t, "in parts", post(bank, "a", "b", payment{ID: strings.Repeat("x", 256<<10)}))
	_, err := bank.Call("peek", nil)
	shows(t, "Send works only in a command", err)
}

func TestACircleEndsAtTheLimit(t *testing.T) {
	bank, _, network := twoBranches(t)
	bank.MustCall("echo", nil)
	network.Limit = 9
	_, err := network.TryDeliver()
	shows(t, "after 9 messages", err)
}

func TestAFullQueueUndoesCommandsAndHoldsTimers(t *testing.T) {
	bank := New(t, serveBranch)
	SetQueueFull(bank, "savings", true)
	_, err := bank.Call("transfer", payment{"ann", 2})
	shows(t, "coracle/links/savings 10]", err, branchOf(bank).Money)
	branchOf(bank).Script = func() { coracle.After(1, branchOf(bank).Echo, nil) }
	bank.MustCall("play", nil)
	bank.Advance(1)
	shows(t, "[true 0]", bank.Timers()[0].Dormant, len(Sent(bank)))
	SetQueueFull(bank, "savings", false)
	bank.Advance(0)
	shows(t, "[0 1]", len(bank.Timers()), len(Sent(bank)))
}

func TestAMessageWaitsForAFullQueueUnlessTheLinksFormACycle(t *testing.T) {
	bank, other, cycle := twoBranches(t)
	chain := NewNetwork(t, map[string]*Harness{"bank": bank, "other": other})
	chain.Link("bank", "savings", "other")
	SetQueueFull(other, "savings", true)
	bank.MustCall("echo", nil)
	shows(t, "[0 1]", chain.Deliver(), len(Sent(bank)))
	shows(t, "[1 0]", cycle.Deliver(), len(Sent(other)))
	bank.MustCall("echo", nil)
	chain.Deliver()
	SetQueueFull(other, "savings", false)
	shows(t, "[1 1]", chain.Deliver(), len(Sent(other)))
}
