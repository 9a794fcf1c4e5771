package coracletest

// Tables from one build to the next.

import (
	"bytes"
	"encoding/json"
	"machine/coracle"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

type plain[K, V any] struct{ Rows coracle.Table[K, V] }

type indexed[V any] struct {
	Rows coracle.Table[int, V] `index:"N"`
}

type unique struct {
	Rows coracle.Table[int, dollars] `unique:"N"`
}

type second[V any] struct {
	Rows coracle.Table[int, V] `index:"N" version:"2"`
}

type dollars struct{ N int }

type cents struct{ N int }

func (c *cents) Migrate(old *coracle.Old) error {
	if old.Take("", &c.N); old.Version() == 1 {
		c.N *= 100
	}
	return nil
}

type forgetful struct {
	M int
	N bool
}

func (*forgetful) Migrate(*coracle.Old) error { return nil }

func withRows[V any](t *testing.T, count int, row func(int) V) *Harness {
	h := New(t, serving[plain[int, V]]())
	change(h, func(s *plain[int, V]) {
		for id := range count {
			s.Rows.Set(id, row(id))
		}
	})
	return h
}

func inDollars(n int) dollars { return dollars{n} }

func TestAnUpgradeThatWouldLoseRowsIsRefused(t *testing.T) {
	h := withRows(t, 300, inDollars)
	for words, main := range map[string]func(){
		"has no tables":                             serving[struct{}](),
		"is not declared":                           serving[fleet](),
		"have the parts [integer]":                  serving[plain[string, dollars]](),
		"256 of the table `Rows` does not fit":      serving[plain[uint8, dollars]](),
		"give coracletest.dollars a method Migrate": serving[second[dollars]](),
		"`N` was removed":                           serving[plain[int, struct{}]](),
		"`M` is new":                                serving[plain[int, struct{ N, M int }]](),
		"N: the new type accepts fewer values":      serving[plain[int, struct{ N int32 }]](),
		"cannot be read":                            serving[second[forgetful]](),
	} {
		failsWith(t, h.Upgrade(main), words)
	}
	failsWith(t, h.Upgrade(serving[struct{}]()), "delete its rows")
	failsWith(t, h.Upgrade(serving[fleet]()), "delete its rows")
	h.must(h.Upgrade(serving[indexed[dollars]]()))
	h.must(h.Upgrade(serving[struct{}](coracle.DropTable("Rows"))))
	same(t, len(h.world.Store.Tables()), 0)
	h.world.Store.Put("Rows", "raw", 1, nil)
	failsWith(t, h.Upgrade(serving[unique]()), "the catalog does not describe")
}

func TestARowMigratesOnce(t *testing.T) {
	for _, h := range []*Harness{withRows(t, 3, inDollars), withRows(t, 3, func(n int) int { return n })} {
		former := h.main
		// The previous machine can return until a command writes to the table.
		h.must(h.Upgrade(serving[second[cents]]()))
		h.Restore()
		failsWith(t, h.Upgrade(serving[fleet]()), "is not declared")
		h.must(h.Upgrade(former))
		h.must(h.Upgrade(serving[second[cents]]()))
		change(h, func(s *second[cents]) { s.Rows.Get(1).N += 500 })
		h.Restore()
		same(t, h.world.Store.Writes, 0)
		change(h, func(s *second[cents]) { same(t, s.Rows.By("N").Rows(), []cents{{0}, {200}, {600}}) })
		same(t, h.world.Store.Writes, 0)
		failsWith(t, h.Upgrade(former), "has rows of version 2")
	}
}

// A converted row uses the exchange rate in the state of its machine.
type converted struct{ N int }

type exchange struct {
	Rate int
	Rows coracle.Table[int, converted] `version:"2"`
}

var currentExchange *exchange

func (c *converted) Migrate(*coracle.Old) error {
	if c.N *= currentExchange.Rate; c.N == 0 {
		currentExchange.Rate++
	}
	return nil
}

func TestAMigrationCanReadTheStateButNotChangeIt(t *testing.T) {
	type former struct {
		Rate int
		Rows coracle.Table[int, dollars]
	}
	h := New(t, serving[former]())
	main := func() {
		currentExchange = new(exchange)
		coracle.Serve(currentExchange, coracle.Command(do))
	}
	change(h, func(s *former) { s.Rows.Set(1, dollars{3}) })
	failsWith(t, h.Upgrade(main), "changes the machine's state")
	change(h, func(s *former) { s.Rate = 3 })
	h.must(h.Upgrade(main))
	change(h, func(s *exchange) {
		s.Rate = 0
		same(t, s.Rows.Get(1).N, 9)
	})
}

// checkNarrowing hides a value that the new type cannot hold in the middle of a table.
func checkNarrowing[Narrow, Wide any](t *testing.T, fitting, unfit Wide) {
	t.Helper()
	h := withRows(t, 301, func(int) Wide { return fitting })
	change(h, func(s *plain[int, Wide]) { s.Rows.Set(150, unfit) })
	failsWith(t, h.Upgrade(serving[plain[int, Narrow]]()), "the row 150 of the table `Rows`")
	change(h, func(s *plain[int, Wide]) { s.Rows.Delete(150) })
	h.must(h.Upgrade(serving[plain[int, Narrow]]()))
}

func TestAnUpgradeValidatesWhatTheSchemaCannotDescribe(t *testing.T) {
	checkNarrowing[float32](t, 1.0, 1e300)
	checkNarrowing[[1]int](t, []int{1}, []int{1, 2})
	checkNarrowing[map[int]int](t, map[string]int{"1": 1}, map[string]int{"one": 1})
	checkNarrowing[severity](t, "low", "urgent")
	checkNarrowing[struct {
		N int `json:",string"`
	}](t, valueRow[string]{"1"}, valueRow[string]{"one"})
}

func TestAMapMovesIntoATable(t *testing.T) {
	type inMemory struct{ Rows map[int]dollars }
	h := New(t, serving[inMemory]())
	change(h, func(s *inMemory) { s.Rows = map[int]dollars{1: {7}, 2: {3}, 3: {7}} })
	failsWith(t, h.Upgrade(serving[unique]()), "is unique")
	failsWith(t, h.Upgrade(serving[second[cents]]()), "version 1 first")
	h.must(h.Upgrade(serving[indexed[dollars]]()))
	h.Restore()
	change(h, func(s *indexed[dollars]) { same(t, keysOf(s.Rows.By("N", 7)), []int{1, 3}) })
}

func TestANewIndexIsReadyAtOnce(t *testing.T) {
	h := withRows(t, 500, inDollars)
	h.must(h.Upgrade(serving[unique]()))
	h.must(h.Fire("coracle_fill_indexes", nil))
	failsWith(t, try(h, "do", func(s *unique) { s.Rows.Set(-1, dollars{499}) }), "is unique")
	change(h, func(s *unique) {
		s.Rows.Get(5).N, s.Rows.Get(400).N = -1, -2
		s.Rows.Set(-1, dollars{-3})
		s.Rows.Delete(0)
		s.Rows.Delete(300)
	})
	h.Restore()
	same(t, h.world.Store.Writes, 0)
	change(h, func(s *unique) { same(t, keysOf(s.Rows.By("N").Below(2)), []int{-1, 400, 5, 1}) })
	same(t, []int{int(h.world.Store.Count("Rows.N")), len(h.Timers())}, []int{499, 0})
	h.must(h.Upgrade(serving[plain[int, dollars]]()))
	same(t, int(h.world.Store.Count("Rows.N")), 0)
}

type timed struct{ N *time.Time }

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func TestAnIndexOrdersTimesAsInstants(t *testing.T) {
	east := time.FixedZone("", 5*3600)
	times := []time.Time{
		noon.AddDate(-2040, 0, 0), noon.AddDate(-2030, 0, 0), noon.Add(-time.Hour).In(east), noon,
		noon.Add(time.Second / 2), noon.Add(time.Second/2 + 1), noon.AddDate(8000, 0, 0),
	}
	type once struct {
		Rows coracle.Table[int, timed] `unique:"N"`
	}
	h := withRows(t, len(times), func(n int) timed { return timed{&times[n]} })
	h.must(h.Upgrade(serving[once]()))
	h.Restore()
	same(t, h.world.Store.Writes, 0)
	elsewhere := noon.In(east)
	change(h, func(s *once) {
		s.Rows.Set(7, timed{})
		same(t, keysOf(s.Rows.By("N")), []int{7, 0, 1, 2, 3, 4, 5, 6})
		same(t, keysOf(s.Rows.By("N").From(elsewhere).Below("2027")), []int{3, 4, 5})
		same(t, keysOf(s.Rows.By("N", "2026-01-01T13:00:00+01:00")), []int{3})
	})
	failsWith(t, try(h, "do", func(s *once) { s.Rows.Set(8, timed{&elsewhere}) }), "is unique")
}

func TestAnIndexOfTimesAsTextsIsRebuilt(t *testing.T) {
	h, later := New(t, serving[indexed[timed]]()), noon.Add(time.Second/2)
	change(h, func(s *indexed[timed]) { s.Rows.Set(1, timed{&noon}) })
	// This is what an earlier SDK has left.
	store := h.world.Store
	store.Begin(true)
	store.Put(".catalog", "Rows", 0, bytes.Replace(store.Get(".catalog", "Rows")[4:], []byte(`"go-2"`), []byte(`"go"`),
		1))
	store.Clear("Rows.N")
	store.Put("Rows.N", "\x072026-01-01T12:00:00Z\x00\x01\x05\x00\x00\x00\x00\x00\x00\x00\x01", 0, nil)
	h.Restore()
	change(h, func(s *indexed[timed]) {
		s.Rows.Set(2, timed{&later})
		same(t, keysOf(s.Rows.By("N", noon)), []int{1})
		same(t, keysOf(s.Rows.By("N")), []int{1, 2})
	})
}

// day is saved without its hours.
type day time.Time

func (d day) MarshalText() ([]byte, error) { return time.Time(d).AppendFormat(nil, time.DateOnly), nil }

func (d *day) UnmarshalText(text []byte) error {
	read, err := time.Parse(time.DateOnly, string(text))
	*d = day(read)
	return err
}

func TestAnIndexHasWhatATimeWithItsOwnMethodsWrites(t *testing.T) {
	type dated struct{ N day }
	h := New(t, serving[indexed[dated]]())
	change(h, func(s *indexed[dated]) { s.Rows.Set(1, dated{day(noon)}) })
	change(h, func(s *indexed[dated]) { same(t, keysOf(s.Rows.By("N", "2026-01-01")), []int{1}) })
	change(h, func(s *indexed[dated]) { s.Rows.Delete(1) })
}

func TestABoundMayBeWhateverIsWrittenAsATime(t *testing.T) {
	far := noon.AddDate(8000, 0, 0)
	h := New(t, serving[indexed[timed]]())
	change(h, func(s *indexed[timed]) {
		s.Rows.Set(1, timed{&noon})
		s.Rows.Set(2, timed{&far})
		same(t, keysOf(s.Rows.By("N", json.RawMessage(`"2026-01-01T12:00:00Z"`))), []int{1})
		same(t, keysOf(s.Rows.By("N", "10026-01-01T12:00:00Z")), []int{2})
	})
}

func TestAnIndexOfAnEmptyTableFollowsAFieldThatBecomesATime(t *testing.T) {
	h, later := New(t, serving[indexed[struct{ N string }]]()), noon.Add(time.Second/2)
	h.must(h.Upgrade(serving[indexed[timed]]()))
	change(h, func(s *indexed[timed]) {
		s.Rows.Set(1, timed{&noon})
		s.Rows.Set(2, timed{&later})
		same(t, keysOf(s.Rows.By("N")), []int{1, 2})
	})
}

func TestLargeRowsSpanSeveralPages(t *testing.T) {
	type large struct {
		N    int
		Text string
	}
	h := withRows(t, 5, func(n int) large { return large{n, strings.Repeat("x", 600_000)} })
	h.must(h.Upgrade(serving[indexed[large]]()))
	change(h, func(s *indexed[large]) {
		same(t, []int{len(s.Rows.Scan().Rows()), len(s.Rows.By("N").Rows())}, []int{5, 5})
	})
}

func TestADuplicateRefusesTheUpgradeAndChangesNothing(t *testing.T) {
	h := withRows(t, 3, func(n int) dollars { return dollars{n % 2} })
	before := h.world.Store.Tables()
	failsWith(t, h.Upgrade(serving[struct {
		Rows coracle.Table[int, cents] `unique:"N" version:"2"`
	}]()), "`Rows.N` is unique, and two rows have 0")
	if same(t, h.world.Store.Tables(), before); t.Failed() {
		return
	}
	change(h, func(s *plain[int, dollars]) { s.Rows.Get(0).N = 9 })
	h.must(h.Upgrade(serving[unique]()))
	change(h, func(s *unique) { same(t, keysOf(s.Rows.By("N")), []int{2, 1, 0}) })
	same(t, len(h.Timers()), 0)
}

func TestTheDefaultOfANewFieldIsStored(t *testing.T) {
	type zero = indexed[struct {
		N int `json:",omitzero"`
	}]
	type null = indexed[struct{ N *int }]
	h := withRows(t, 201, func(int) struct{} { return struct{}{} })
	h.must(h.Upgrade(serving[zero]()))
	// The command leaves row 100 unchanged.
	change(h, func(s *zero) {
		for id, row := range s.Rows.All() {
			row.N = id - 100
		}
	})
	h.Restore()
	change(h, func(s *zero) { same(t, keysOf(s.Rows.By("N", 0)), []int{100}) })
	h.must(h.Upgrade(serving[null]()))
	change(h, func(s *null) { same(t, keysOf(s.Rows.By("N", 0)), []int{100}) })
}

func TestTheIndexesOfAnotherSDKAreRebuilt(t *testing.T) {
	h := newFleet(t, 1)
	entry := h.world.Store.Get(".catalog", "Boats")[4:]
	h.world.Store.Put(".catalog", "Boats", 0, bytes.ReplaceAll(entry, []byte(`"go"`), []byte(`"rust"`)))
	h.world.Store.Clear("Boats.Sign")
	h.Restore()
	change(h, func(f *fleet) { same(t, keysOf(f.Boats.By("Sign")), []int{0}) })
}

func TestAFieldThatRowsMayLackStaysOptional(t *testing.T) {
	type loose struct {
		N []int `json:",omitempty"`
	}
	h := withRows(t, 1, func(int) loose { return loose{} })
	failsWith(t, h.Upgrade(serving[plain[int, struct{ N []int }]]()), "no longer optional")
}

func TestOtherSDKsCanReadWhatIsStored(t *testing.T) {
	type state = plain[string, map[string]string]
	h, odd := New(t, serving[state]()), map[string]string{"~#int": "1"}
	change(h, func(s *state) { s.Rows.Set("", odd) })
	same(t, string(h.world.Store.Get("Rows", "\x07\x00\x01")[4:]), `{"~#state":1}`+"\n"+`{"~#:\"~#int\"":"1"}`)
	change(h, func(s *state) { same(t, *s.Rows.Get(""), odd) })
	failsWith(t, try(h, "do", func(s *state) { s.Rows.Set("\xff", odd) }), "UTF-8")
}

func TestAClientsJSONThatLooksLikeATagStaysAsItIs(t *testing.T) {
	type note struct {
		Raw json.RawMessage
		Any any
	}
	odd := note{Raw: []byte(`{"~#as":["int",1]}`)}
	for _, odd.Any = range []any{nil, map[string]any{"~#int": "1"}} {
		h := withRows(t, 1, func(int) note { return odd })
		change(h, func(s *plain[int, note]) { same(t, *s.Rows.Get(0), odd) })
	}
}

// A drawn row gets another N from each migration.
type drawn struct{ N int }

func (d *drawn) Migrate(*coracle.Old) error {
	d.N = rand.Int()
	return nil
}

func TestARandomMigrationRunsOnceAndCanThenBeDeleted(t *testing.T) {
	h := withRows(t, 2, inDollars)
	h.must(h.Upgrade(serving[second[drawn]]()))
	var rows []drawn
	change(h, func(s *second[drawn]) { rows = s.Rows.Scan().Rows() })
	h.must(h.Upgrade(serving[second[dollars]]()))
	change(h, func(s *second[dollars]) {
		for id, row := range rows {
			same(t, keysOf(s.Rows.By("N", row.N)), []int{id})
		}
	})
}

// A dated row gets its N from today, which stands for a clock.
type dated struct{ N int }

var today int

func (d *dated) UnmarshalJSON([]byte) error {
	d.N = today
	return nil
}

func TestARowThatHasLeftItsEntryIsAnError(t *testing.T) {
	type state = indexed[dated]
	h := withRows(t, 2, inDollars)
	h.must(h.Upgrade(serving[state]()))
	today++
	for _, run := range []func(*state){
		func(s *state) { s.Rows.By("N").First() },
		func(s *state) { s.Rows.Get(0); s.Rows.By("N").First() },
		func(s *state) { s.Rows.Get(0).N = -1 },
		func(s *state) { s.Rows.Delete(0) },
	} {
		failsWith(t, try(h, "do", run), "the index `Rows.N` has the row 0 under another value")
	}
	h.must(h.Upgrade(serving[indexed[dollars]]()))
	change(h, func(s *indexed[dollars]) { same(t, keysOf(s.Rows.By("N")), []int{0, 1}) })
}

// A repricing changes its first row during each upgrade.
type repricing struct {
	Rows coracle.Table[int, cents] `unique:"N" version:"2"`
}

func (r *repricing) Migrate(*coracle.Old) error {
	r.Rows.Get(1).N++
	return nil
}

func TestTheMigrationOfTheStateChangesConvertedRowsOnce(t *testing.T) {
	h := withRows(t, 2, inDollars)
	h.must(h.Upgrade(serving[repricing]()))
	change(h, func(s *repricing) { same(t, s.Rows.By("N").Rows(), []cents{{0}, {101}}) })
	same(t, int(h.world.Store.Count("Rows.N")), 2)
}
