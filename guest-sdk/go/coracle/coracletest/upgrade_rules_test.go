package coracletest

// The rules for upgrades that the machine of the shared cases in tests/languages/kits cannot show.

import (
	"machine/coracle"
	"testing"
	"time"
)

type gate struct{ IsOpen bool }

type gateAnswer struct{ Answer coracle.Answer }

func (g *gate) Ask()                         { coracle.Send("out", "ask", nil, coracle.Then(g.Told, gateAnswer{})) }
func (g *gate) Plan()                        { coracle.After(time.Second, g.Ask, nil) }
func (g *gate) Notify()                      { coracle.Send("out", "notify", nil) }
func (g *gate) OnStart()                     { panic("start") }
func (g *gate) Apply(string) (string, error) { return "", nil }
func (g *gate) Query(string) (string, error) { return "", nil }

func (g *gate) Told(args gateAnswer) {
	if !g.IsOpen {
		panic("closed")
	}
	coracle.Emit(string(args.Answer.Outcome), nil)
}

func serveGate() {
	g := &gate{}
	coracle.Serve(g, coracle.Command(g.Ask), coracle.Command(g.Plan), coracle.Command(g.Notify), coracle.Timer(g.Told))
}

func TestTimersAndMessagesNeedMethods(t *testing.T) {
	plain := func() { coracle.Run(&gate{}) }
	shows(t, "<nil>", New(t, serveGate).Upgrade(plain))
	for method, reason := range map[string]string{"plan": "timer ask", "notify": "link out"} {
		h := New(t, serveGate)
		h.MustCall(method, nil)
		shows(t, reason, h.Upgrade(plain))
	}
}

func TestADormantAnswerPrecedesANewAnswerAfterAnUpgrade(t *testing.T) {
	h := New(t, serveGate)
	h.MustCall("ask", nil)
	h.MustCall("ask", nil)
	shows(t, "closed", Respond(h, "out", 500, ""))
	h.State().(*gate).IsOpen = true
	h.Restore()
	h.must(Respond(h, "out", 200, ""))
	shows(t, "[{unknown null} {ok null}]", h.TakeEvents())
}

func TestAdvanceReportsABugInOnStartOnce(t *testing.T) {
	h := New(t, serveGate)
	h.must(h.Upgrade(func() {
		g := &gate{}
		coracle.Serve(g, coracle.Timer(g.OnStart))
	}))
	shows(t, "on_start has a bug", h.TryAdvance(0))
	h.Advance(0)
}

type alarmClock struct{}

type alarmRing struct {
	N   int
	Why string `json:"why,omitempty" default:"late"`
}

func (a *alarmClock) Ring(alarmRing) {}
func (a *alarmClock) Stop()          { coracle.Cancel(a.Ring, alarmRing{N: 1, Why: "late"}) }

func (a *alarmClock) OnStart() {
	coracle.After(10*time.Second, a.Ring, alarmRing{N: 1})
	coracle.After(11*time.Second, a.Ring, alarmRing{N: 1})
	coracle.Cancel(a.Ring, alarmRing{N: 2})
	coracle.After(12*time.Second, a.Ring, alarmRing{N: 2})
}

func TestOnStartKeepsEqualTimersUnlessItCancelsThem(t *testing.T) {
	h := New(t, func() {
		a := &alarmClock{}
		coracle.Serve(a, coracle.Command(a.Stop), coracle.Timer(a.Ring), coracle.Timer(a.OnStart))
	})
	start := h.Now()
	delays := func() (all []time.Duration) {
		for _, timer := range h.Timers() {
			all = append(all, timer.Due.Sub(start))
		}
		return all
	}
	h.Advance(5 * time.Second)
	h.Restore()
	shows(t, "[10s 11s 17s]", delays())
	// The timers omit the default that Stop spells out.
	h.MustCall("stop", nil)
	shows(t, "[17s]", delays())
}

type indexReader struct{}

func (*indexReader) Written() uint64 { return coracle.Index() }
func (*indexReader) Read() uint64    { return coracle.Index() }

func TestConsecutiveCommandsShareAnIndexLikeABatch(t *testing.T) {
	h := New(t, func() {
		r := &indexReader{}
		coracle.Serve(r, coracle.Command(r.Written), coracle.Query(r.Read))
	})
	var indexes []any
	for _, method := range []string{"written", "written", "read", "written"} {
		indexes = append(indexes, h.MustCall(method, nil))
	}
	h.Advance(time.Second)
	shows(t, "[1 1 1 2 3]", append(indexes, h.MustCall("written", nil)))
}
