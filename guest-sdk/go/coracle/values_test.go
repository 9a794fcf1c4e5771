package coracle

// Mistakes and conversions that only Go allows. tests/languages/values has the cases that all SDKs share.

import (
	"encoding/json"
	"fmt"
	"log"
	"machine/coracle/internal/native"
	"strings"
	"testing"
	"time"
)

type metal string

type weight struct {
	Mass  float64     `json:"mass,omitzero"`
	Rough float32     `json:"rough,omitzero"`
	Exact json.Number `json:"exact,omitzero"`
	Metal metal       `json:"metal,omitzero"`
}

type scales struct{}

var onScales func(*scales)

func (s *scales) Act() { onScales(s) }

func (s *scales) Weigh(weight) {}

type weighed struct {
	Took   time.Duration
	Answer Answer
}

func (s *scales) Weighed(weighed) {}

// traceOf returns the effects, the log and the panic of an action.
func traceOf(t *testing.T, action func(*scales)) (trace string) {
	world := native.World{Time: 1, Store: native.NewStore()}
	machine, err := native.Start(world, func() {
		s := &scales{}
		Enum[metal]("gold")
		Serve(s, Command(s.Act), Timer(s.Weigh), Timer(s.Weighed))
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	defer func() { trace += fmt.Sprint(logged.String(), recover()) }()
	clear(warned)
	onScales = action
	return string(machine.Apply(world, "act {}").Effects)
}

func TestEffectsKeepTheirValuesOrReportTheMistake(t *testing.T) {
	large := weight{Mass: 1.2345678901234567e19}
	set := func(given weight) func(*scales) { return func(s *scales) { After(time.Second, s.Weigh, given) } }
	const cancelsOldName = "\x02\x23\x00\x00\x00" + `weigh {"mass":12345678901234567000}`
	const newName = "\x23\x00\x00\x00" + `weigh {"mass":12345678901234567168}`
	const setsInASecond = "\x04\x01\xca\x9a\x3b\x00\x00\x00\x00"
	for _, each := range []struct {
		action func(*scales)
		want   string
	}{
		{set(large), setsInASecond + newName},
		{func(s *scales) { Cancel(s.Weigh, large) }, cancelsOldName + "\x02" + newName},
		{set(weight{Rough: 123456792}), `{"rough":123456792}`},
		{set(weight{Exact: "0.12345678901234567890123"}), `{"exact":0.12345678901234567890123}`},
		{set(weight{Metal: "tin"}), `a timer cannot call weigh: metal: want "gold"`},
		{func(s *scales) { After(30, s.Weigh, large) }, "30*time.Second"},
		{func(*scales) { Emit("a", struct{ id int }{1}) }, "export its fields"},
		{func(*scales) { Send("a", "b", struct{ Hold time.Duration }{5}) }, "{\"hold\":5\t}"},
		{func(*scales) { Send("a", "b", map[string]any{"hold": time.Duration(5), "n": 5}) }, "{\"hold\":5\t,\"n\":5}"},
		{func(*scales) { Send("a", "b", map[string]any{"by": map[time.Duration]int{5: 1}}) }, "{\"5\"\t:1}"},
		{func(s *scales) { Send("a", "b", nil, Then(s.Weighed, weighed{Took: 5})) }, "weighed {\"took\":5\t}"},
	} {
		if trace := traceOf(t, each.action); !strings.Contains(trace, each.want) {
			t.Errorf("%q lacks %q", trace, each.want)
		}
	}
}

func TestDecodeResultReadsOtherLanguages(t *testing.T) {
	type booking struct {
		UserID int
		Hold   time.Duration
	}
	var got booking
	err := Answer{Result: []byte(`{"user_id":7,"hold":"1.5","added":1}`)}.DecodeResult(&got)
	if err != nil || got != (booking{7, 1500 * time.Millisecond}) {
		t.Errorf("got %v, %v", got, err)
	}
	err = Answer{Result: []byte(`{"hold":"soon"}`)}.DecodeResult(new(booking))
	if !strings.HasPrefix(fmt.Sprint(err), "hold: ") {
		t.Errorf("got %v", err)
	}
}
