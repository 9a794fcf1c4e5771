package coracletest

// Tests features specific to the Go harness. The cases for all SDKs are in tests/languages/kits.

import (
	"errors"
	"fmt"
	"machine/coracle"
	"math/big"
	"reflect"
	"testing"
	"time"
)

type link struct {
	Count int
	Next  *link
}

type depot struct {
	Ticks int
	Lanes map[string][]int
	Ring  *link
	Any   any
	Sum   *big.Int
	Cache map[int]*link
}

type period struct{ EverySo time.Duration }

func newDepot() *depot {
	ring := &link{}
	ring.Next = &link{Next: ring}
	return &depot{0, map[string][]int{"a": {1, 2}}, ring, []any{map[string]any{"a": 1}}, big.NewInt(7),
		map[int]*link{1: {}}}
}

func (d *depot) Tick(p period) time.Time {
	if d.Ticks < 0 {
		panic("worn out")
	}
	d.Ticks++
	coracle.Emit("tick", nil)
	coracle.After(p.EverySo, d.Tick, p)
	return time.Now()
}

func (d *depot) Peek() {
	d.Lanes["a"][0]++
	d.Lanes["b"] = nil
	d.Ring.Next.Count++
	d.Ring = nil
	clear(d.Any.([]any)[0].(map[string]any))
	d.Sum.Add(d.Sum, d.Sum)
	d.Cache[1].Count++
}

func (d *depot) Wreck() error {
	d.Peek()
	return errors.New("no")
}

func (d *depot) Divide(args struct{ By int }) { d.Ticks = 12 / args.By }

func serveDepot() {
	d := newDepot()
	coracle.Serve(d, coracle.Command(d.Tick), coracle.Query(d.Peek), coracle.Command(d.Wreck), coracle.Timer(d.Divide))
}

func same(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestWithoutAHarnessEffectsAreDropped(t *testing.T) {
	New(t, serveDepot, Config("a", "b")).MustCall("tick", period{})
	newDepot().Tick(period{})
	same(t, fmt.Sprint(coracle.Index(), coracle.Config("a"), coracle.Caller()), "0")
}

func TestARefusalAndAQueryLeaveEveryKindOfValueInItsPlace(t *testing.T) {
	h := New(t, serveDepot)
	ring := h.State().(*depot).Ring
	_, err := h.Call("wreck", nil)
	same(t, err, &Refused{"no"})
	h.MustCall("peek", nil)
	same(t, h.State(), newDepot())
	same(t, h.State().(*depot).Ring == ring, true)
}

func TestParallelHarnessesHaveTheirOwnStatesAndClocks(t *testing.T) {
	for year := 2001; year < 2005; year++ {
		t.Run(fmt.Sprint(year), func(t *testing.T) {
			t.Parallel()
			begin := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
			h := New(t, serveDepot, Now(begin))
			ticked := Decode[time.Time](t, h.MustCall("tick", period{time.Minute}))
			same(t, ticked.Equal(begin), hasClock)
			h.Advance(time.Hour)
			same(t, h.State().(*depot).Ticks, 61)
			same(t, h.Timers(), []Timer{{"tick", `{"every_so":60000000000}`, begin.Add(61 * time.Minute).Local(),
				false}})
		})
	}
}

func TestATimerThatSetsItselfForAtOnceLetsTimePass(t *testing.T) {
	h := New(t, serveDepot)
	h.MustCall("tick", Args{"every_so": "0s"})
	h.Advance(2 * time.Second)
	same(t, h.State().(*depot).Ticks, 301)
	same(t, h.TryAdvance(-1) != nil, true)
}

func TestATimerMethodIsFiredAndATrapHasItsPanic(t *testing.T) {
	h := New(t, serveDepot)
	same(t, h.Fire("divide", Args{"by": 4}), nil)
	same(t, fmt.Sprint(h.Fire("divide", Args{"by": 0}).(*Trap).Value), "runtime error: integer divide by zero")
	same(t, h.State().(*depot).Ticks, 3)
}

func TestADormantTimerFiresAgainAfterAnUpgrade(t *testing.T) {
	h := New(t, serveDepot)
	h.MustCall("tick", period{time.Minute})
	h.State().(*depot).Ticks = -1
	failsWith(t, h.TryAdvance(time.Minute), "worn out")
	h.State().(*depot).Ticks = 0
	h.Advance(0)
	same(t, h.State().(*depot).Ticks, 0)
	h.Restore()
	h.Advance(0)
	same(t, h.State().(*depot).Ticks, 1)
}

func TestArgumentsMayBeBehindAPointer(t *testing.T) {
	h := New(t, serveDepot)
	h.MustCall("tick", &period{time.Minute})
	h.MustCall("tick", &Args{"every_so": "1m"})
	same(t, h.Fire("tick", &period{time.Minute}), nil)
	h.MustCall("peek", (*period)(nil))
	same(t, h.State().(*depot).Ticks, 3)
	by := 2
	same(t, h.Fire("divide", Args{"by": &by}), nil)
	same(t, h.State().(*depot).Ticks, 6)
}

type sum struct{ Total int }

func (s *sum) Apply(add int) (int, error) {
	if s.Total += add; add == 13 {
		coracle.Emit("unlucky", nil)
	}
	return 0, errors.New("no")
}

func (s *sum) Query(string) (int, error) { return s.Total, nil }

func TestWithOneApplyAPanicAndARefusalAreUndone(t *testing.T) {
	h := New(t, func() { coracle.Run(&sum{}) })
	_, refusal := h.Apply("1")
	_, trap := h.Apply("13")
	total, _ := h.Query("")
	same(t, fmt.Sprintf("%T %T %s", refusal, trap, total), "*coracletest.Refused *coracletest.Trap 0")
}
