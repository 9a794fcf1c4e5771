package coracletest

// Tables and their indexes within one build.

import (
	"cmp"
	"errors"
	"fmt"
	"machine/coracle"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// work is what the next call of do or ask runs.
var work func() error

func do() error  { return work() }
func ask() error { return work() }

// serving returns a main function for a state type.
func serving[S any](more ...coracle.Declaration) func() {
	return func() { coracle.Serve(new(S), append(more, coracle.Command(do), coracle.Query(ask))...) }
}

func try[S any](h *Harness, method string, run func(*S)) error {
	work = func() error { run(h.State().(*S)); return nil }
	_, err := h.Call(method, nil)
	return err
}

func change[S any](h *Harness, run func(*S)) {
	h.t.Helper()
	h.must(try(h, "do", run))
}

func failsWith(t *testing.T, err error, words string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		t.Errorf("want an error with %q, not %v", words, err)
	}
}

func keysOf[K, V any](r coracle.Range[K, V]) (keys []K) {
	for key := range r.All() {
		keys = append(keys, key)
	}
	return keys
}

type boat struct {
	Port string
	Size int
	Sign *int
	Log  string
}

type fleet struct {
	Boats coracle.Table[int, boat] `index:"Port,Size" unique:"Sign"`
	Count int
}

func newFleet(t *testing.T, boats int) *Harness {
	h := New(t, serving[fleet]())
	change(h, func(f *fleet) {
		for id := range boats {
			f.Boats.Set(id, boat{Size: id, Sign: &id})
		}
	})
	return h
}

func TestATableAndItsIndexesAgreeWithAMap(t *testing.T) {
	random, h, model := rand.New(rand.NewPCG(1, 2)), newFleet(t, 0), map[int]boat{}
	for round := 0; round < 600 && !t.Failed(); round++ {
		next, refuses := maps.Clone(model), random.IntN(5) == 0
		work = func() error {
			boats, held := &h.State().(*fleet).Boats, map[int]*boat{}
			for range random.IntN(20) {
				takeStep(t, random, boats, held, next)
			}
			if refuses {
				return errors.New("no")
			}
			return nil
		}
		_, err := h.Call("do", nil)
		signs := map[int]bool{}
		for _, b := range next {
			if b.Sign != nil {
				refuses, signs[*b.Sign] = refuses || signs[*b.Sign], true
			}
		}
		if _, isRefused := err.(*Refused); isRefused != refuses || err != nil && !refuses {
			t.Fatalf("round %d: %v", round, err)
		} else if !refuses {
			model = next
		}
		for _, table := range []string{"Boats", "Boats.Port,Size", "Boats.Sign"} {
			same(t, int(h.world.Store.Count(table)), len(model))
		}
		if round%50 == 0 {
			h.Restore()
			same(t, h.world.Store.Writes, 0)
		}
	}
}

// takeStep does one thing to both the table and the map, or compares them.
func takeStep(
	t *testing.T, random *rand.Rand, boats *coracle.Table[int, boat], held map[int]*boat, model map[int]boat,
) {
	id, sign := random.IntN(80)-20, random.IntN(60)
	made := boat{Port: []string{"a", "a\x00"}[random.IntN(2)], Size: random.IntN(5)}
	if random.IntN(4) == 0 {
		made.Sign = &sign
	}
	_, has := model[id]
	switch kind := random.IntN(300); {
	case kind == 0:
		boats.Clear()
		clear(model)
		clear(held)
	case kind < 90:
		held[id], model[id] = boats.Set(id, made), made
	case kind < 120:
		same(t, boats.Delete(id), has)
		delete(model, id)
		delete(held, id)
	case kind < 150:
		same(t, []any{boats.Has(id), boats.Get(id) != nil, boats.Len()}, []any{has, has, len(model)})
	case kind < 220 && len(held) > 0:
		id = slices.Sorted(maps.Keys(held))[random.IntN(len(held))]
		*held[id], model[id] = made, made
	default:
		ids, chosen := slices.Sorted(maps.Keys(model)), boats.Scan().From(-15).Below(55).After(id)
		isOutside := func(key int) bool { return key < -15 || key >= 55 }
		place, cursor := func(key int) int { return key }, id
		if kind%2 == 0 {
			chosen = boats.By("Port,Size", made.Port).From(1).After(made.Size, id)
			isOutside = func(key int) bool { return model[key].Port != made.Port || model[key].Size < 1 }
			place, cursor = func(key int) int { return 1000*model[key].Size + key }, 1000*made.Size+id
		}
		direction := 1
		if random.IntN(2) == 0 {
			chosen, direction = chosen.Reverse(), -1
		}
		ids = slices.DeleteFunc(ids, func(key int) bool {
			return isOutside(key) || cmp.Compare(place(key), cursor) != direction
		})
		slices.SortFunc(ids, func(a, b int) int { return direction * cmp.Compare(place(a), place(b)) })
		var found []int
		for key, row := range chosen.Limit(sign).All() {
			same(t, *row, model[key])
			same(t, cmp.Or(held[key], row) == row, true)
			held[key], found = row, append(found, key)
		}
		same(t, fmt.Sprint(found), fmt.Sprint(ids[:min(sign, len(ids))]))
	}
}

func TestUniqueValuesCanBeSwappedButNotShared(t *testing.T) {
	h := newFleet(t, 2)
	change(h, func(f *fleet) {
		*f.Boats.Get(0).Sign = 1
		same(t, keysOf(f.Boats.By("Sign", 1)), []int{0, 1})
		*f.Boats.Get(1).Sign = 0
	})
	failsWith(t, try(h, "do", func(f *fleet) { f.Count++; *f.Boats.Get(0).Sign = 0 }), "`Boats.Sign` is unique")
	change(h, func(f *fleet) {
		id, _ := f.Boats.By("Sign", 0).First()
		same(t, []int{id, f.Count}, []int{1, 0})
	})
}

func TestALoopMayChangeItsTable(t *testing.T) {
	for _, chosen := range []func(*fleet) coracle.Range[int, boat]{
		func(f *fleet) coracle.Range[int, boat] { return f.Boats.Scan() },
		func(f *fleet) coracle.Range[int, boat] { return f.Boats.By("Port,Size") },
	} {
		change(newFleet(t, 100), func(f *fleet) {
			met := 0
			for id, b := range chosen(f).Limit(1000).All() {
				b.Size += 1000
				f.Boats.Delete(id + 1)
				met++
			}
			for range chosen(f).All() {
				f.Boats.Clear()
				met++
			}
			same(t, []int{met, f.Boats.Len()}, []int{51, 0})
		})
	}
}

func TestReadingTakesFewCallsAndWritesNothing(t *testing.T) {
	h := newFleet(t, 1000)
	h.world.Store.Put("Boats", "\x05\x00\x00\x00\x00\x00\x00\x00\x00", 1,
		[]byte(`{"Log": "spelled by another SDK", "Sign": 0}`))
	change(h, func(f *fleet) { same(t, len(f.Boats.Scan().Rows()), 1000) })
	same(t, []int{h.world.Store.Reads, h.world.Store.Writes}, []int{6, 0})
}

func TestWhatCannotCountIsAnError(t *testing.T) {
	h := newFleet(t, 1)
	failsWith(t, try(h, "ask", func(f *fleet) { f.Boats.Delete(0) }), "a query cannot change")
	failsWith(t, try(h, "ask", func(f *fleet) { f.Boats.Get(0).Log = "x" }), "a query cannot change")
	for words, run := range map[string]func(*fleet){
		"replaced by an assignment":           func(f *fleet) { *f = fleet{} },
		"want at most 1048576":                func(f *fleet) { f.Boats.Get(0).Log = strings.Repeat("x", 1<<20) },
		"want at most 1024":                   func(f *fleet) { f.Boats.Get(0).Port = strings.Repeat("x", 1<<10) },
		"does not accept a string for `Sign`": func(f *fleet) { f.Boats.By("Sign", "0").First() },
		"got a string":                        func(f *fleet) { f.Boats.Scan().After("0").First() },
		"has no index":                        func(f *fleet) { f.Boats.By("Log") },
	} {
		failsWith(t, try(h, "do", run), words)
	}
	for words, main := range map[string]func(){
		"a table is not allowed here":              serving[struct{ Inner []coracle.Table[int, int] }](),
		"Inner.Boats: a table is not allowed here": serving[struct{ Inner fleet }](),
		"invalid key type":                         serving[plain[float64, int]](),
		"must not be a pointer":                    serving[plain[int, *boat]](),
		"has no field":                             serving[indexed[boat]](),
		"Best could point to a row": serving[struct {
			fleet
			Best []*boat
		}](),
	} {
		failsWith(t, h.Upgrade(main), words)
	}
}

func TestAKeyMayHaveSeveralParts(t *testing.T) {
	type seat struct {
		Hall string
		Code [2]byte
	}
	type seats = plain[seat, struct{}]
	h, all := New(t, serving[seats]()), []seat{{"a", [2]byte{0, 1}}, {"a", [2]byte{1, 0}}, {Hall: "ab"}}
	long := seat{Hall: strings.Repeat("x", 2000)}
	change(h, func(s *seats) {
		for _, key := range all {
			s.Rows.Set(key, struct{}{})
		}
		same(t, keysOf(s.Rows.Scan("a")), all[:2])
		same(t, keysOf(s.Rows.Scan("a").After(all[0])), all[1:2])
		same(t, keysOf(s.Rows.Scan().After("a")), all[2:])
		same(t, s.Rows.Has(long) || s.Rows.Delete(long), false)
	})
	failsWith(t, try(h, "do", func(s *seats) { s.Rows.Set(long, struct{}{}) }), "want at most 1024")
}

func TestARowHoldsWhatAStateHolds(t *testing.T) {
	type rich struct {
		N    time.Time
		Mean float64
		A, B *int
		C, D map[string]int
	}
	h, shared := New(t, serving[indexed[rich]]()), 1
	change(h, func(s *indexed[rich]) { s.Rows.Set(1, rich{Mean: math.Inf(1), A: &shared, B: &shared}) })
	change(h, func(s *indexed[rich]) {
		s.Rows.Get(1).N = h.Now()
		_, row := s.Rows.By("N", h.Now()).First()
		same(t, []any{row.Mean, row.A == row.B}, []any{math.Inf(1), true})
	})
}

type crate struct {
	Count  int
	Items  []string
	Prices map[string]int
	Owner  *string
}

// A yard has places that can keep a part of a crate.
type yard struct {
	Crates coracle.Table[int, crate]
	Copy   crate
	Count  *int
	Lists  map[string][]string
	Any    any
}

func newYard(t *testing.T) *Harness {
	h, owner := New(t, serving[yard]()), "ann"
	change(h, func(y *yard) { y.Crates.Set(1, crate{1, []string{"a", "b"}, map[string]int{"a": 1}, &owner}) })
	return h
}

func copyCrate(y *yard) { y.Copy = *y.Crates.Get(1) }

func TestChangingAKeptPartOfARowIsABug(t *testing.T) {
	for _, steps := range [][2]func(*yard){
		{copyCrate, func(y *yard) { y.Copy.Items[0] = "x" }},
		{copyCrate, func(y *yard) { y.Copy.Prices["x"] = 2 }},
		{copyCrate, func(y *yard) { *y.Copy.Owner = "bob"; y.Crates.Get(1).Count++ }},
		{func(y *yard) { y.Count = &y.Crates.Set(2, crate{}).Count }, func(y *yard) { *y.Count++ }},
		{func(y *yard) { y.Any = y.Crates.Get(1) }, func(y *yard) { y.Any.(*crate).Count++ }},
		{
			func(y *yard) { y.Lists = map[string][]string{"rest": y.Crates.Get(1).Items[1:]} },
			func(y *yard) { y.Lists["rest"][0] = "x" },
		},
	} {
		h := newYard(t)
		change(h, steps[0])
		change(h, func(y *yard) { y.Crates.Get(1).Count += 10 })
		failsWith(t, try(h, "do", steps[1]), "of the table `Crates`: the change would not be stored")
		change(h, func(*yard) {})
	}
}

func TestAChangeThatNoRowMissesIsNoBug(t *testing.T) {
	sell := func(y *yard) { y.Copy.Prices["a"]++ }
	for _, steps := range [][]func(*yard){
		{copyCrate, func(y *yard) { sell(y); y.Crates.Set(1, y.Copy) }},
		{copyCrate, func(y *yard) { sell(y); y.Crates.Get(1).Prices["a"]++ }},
		{copyCrate, func(y *yard) { y.Crates.Delete(1) }, sell, sell},
		{copyCrate, func(y *yard) { y.Copy.Prices = maps.Clone(y.Copy.Prices) }, sell},
		{func(y *yard) { copyCrate(y); y.Crates.Get(1).Prices = nil }, sell},
		{func(y *yard) { y.Copy.Prices = map[string]int{}; y.Crates.Get(1).Prices = y.Copy.Prices }, sell},
	} {
		h := newYard(t)
		for _, step := range append(steps, func(*yard) {}) {
			change(h, step)
		}
	}
}

func TestAKeptPartIsFoundInALargeCyclicState(t *testing.T) {
	h := newYard(t)
	change(h, func(y *yard) {
		y.Any, y.Lists = y, map[string][]string{"kept": y.Crates.Get(1).Items}
		for number := range 5000 {
			y.Lists[fmt.Sprint(number)] = nil
		}
	})
	failsWith(t, try(h, "do", func(y *yard) { y.Lists["kept"][0] = "x" }), "that an earlier command read")
}

func TestSetLeavesTheOldValueIntact(t *testing.T) {
	h := newFleet(t, 1)
	change(h, func(f *fleet) {
		old := f.Boats.Get(0)
		f.Boats.Set(0, boat{Size: 7}).Size++
		same(t, []int{old.Size, f.Boats.Get(0).Size}, []int{0, 8})
		same(t, keysOf(f.Boats.By("Port,Size", "", 8)), []int{0})
	})
	failsWith(t, try(h, "do", func(f *fleet) {
		old := f.Boats.Get(0)
		f.Boats.Set(0, *old)
		old.Size++
	}), "a pointer from before Set")
}
