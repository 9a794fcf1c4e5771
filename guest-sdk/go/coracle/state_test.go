package coracle

import (
	"encoding/json"
	"errors"
	"io"
	"math"
	"math/big"
	"strings"
	"sync"
	"testing"
	"time"
)

func refusal[S any](t *testing.T, first *S, saved string) error {
	t.Helper()
	return mustKeep(t, first).load([]byte(saved))
}

func TestAnEmptyFieldDoesNotGetItsFirstValueBack(t *testing.T) {
	type limits struct {
		Most int `json:"most,omitempty"`
	}
	type shop struct {
		Open   bool           `json:"open,omitempty"`
		Stock  map[string]int `json:"stock,omitempty"`
		Limits limits         `json:"limits"`
		Spare  *limits        `json:"spare"`
	}
	first := func() *shop { return &shop{true, map[string]int{"a": 1}, limits{10}, &limits{10}} }
	empty := shop{Stock: map[string]int{}, Spare: &limits{}}
	same(t, roundTrips(t, first, func(s *shop) { *s = empty }), `{"open":false,"limits":{"most":0},"spare":{}}`)
	roundTrips(t, first, func(s *shop) { *s = shop{} })
	same(t, *mustLoad(t, first(), `{"limits":{},"spare":{}}`), empty)
}

func TestANewFieldKeepsItsFirstValueAtAnyDepth(t *testing.T) {
	type inner struct{ Old, New int }
	type state struct {
		Value   inner
		Pointer *inner
		Entries map[string]inner
		List    []int
		Cache   int `json:"-"`
	}
	first := &state{inner{1, 2}, &inner{1, 2}, map[string]inner{"a": {1, 2}, "gone": {}}, []int{3}, 4}
	got := mustLoad(t, first, `{"value":{"Old":7},"Pointer":{"Old":7},"Entries":{"a":{"Old":7}}}`)
	same(t, got, &state{inner{7, 2}, &inner{7, 2}, map[string]inner{"a": {7, 2}}, []int{3}, 4})
}

type (
	stamped[T any] struct {
		time.Time
		Value T
	}
	shortDay struct {
		time.Time
		cached string
	}
)

func (d shortDay) MarshalJSON() ([]byte, error) { return json.Marshal(d.Format(time.DateOnly)) }

func (d *shortDay) UnmarshalJSON(text []byte) (err error) {
	d.Time, err = time.Parse(`"2006-01-02"`, string(text))
	return err
}

func TestAnEmbeddedTypeDoesNotTakeOver(t *testing.T) {
	const text = `"1970-01-02T00:00:00Z"`
	then := time.Unix(86400, 0).UTC()
	same(t, savedAs(t, lease{then, "ann"}), `{"V":{"Time":`+text+`,"Owner":"ann"}}`)
	same(t, savedAs(t, stamped[int]{then, 1}), `{"V":{"Time":`+text+`,"Value":1}}`)
	same(t, savedAs(t, day{then}), `{"V":`+text+`}`)
	same(t, savedAs(t, shortDay{Time: then}), `{"V":"1970-01-02"}`)
	same(t, mustLoad(t, new(one[lease]), `{"V":`+text+`}`).V, lease{Time: then})
	savedAs(t, struct {
		*big.Int
		Unit string
	}{big.NewInt(5), "kg"})
	roundTrips(t, zero, func(l *lease) { l.Owner = "ann" })
	savedAs(t, map[lease]int{{then, "ann"}: 1, {then, "bob"}: 2})
}

func TestFieldsThatHideEachOtherAreKept(t *testing.T) {
	type other struct{ Name string }
	type state struct {
		Base
		other
		ID, Id int
		sync.Mutex
	}
	saved := roundTrips(t, zero, func(s *state) { s.Base, s.other, s.ID, s.Id = Base{"a", "b"}, other{"c"}, 1, 2 })
	same(t, saved, `{"Base.ID":"a","Base.Name":"b","other.Name":"c","ID":1,"Id":2}`)
}

func TestTheFormsOfValues(t *testing.T) {
	job := &square{1}
	jobs := []square{{1}, {2}, {3}}
	for _, c := range [][2]string{
		{savedAs(t, math.NaN()), mark + `{"V":{"~#float":"NaN"}}`},
		{savedAs(t, map[string]int{"Gr\xc3": 2}), mark + `{"V":{"~#:{\"~#text\":\"R3LD\"}":2}}`},
		{savedAs(t, map[string]int{"~#ref": 0}), `{"V":{"~#ref":0}}`},
		{savedAs(t, map[string]float64{"~#ref": math.Inf(-1)}),
			mark + `{"V":{"~#:\"~#ref\"":{"~#float":"-Infinity"}}}`},
		{savedAs(t, map[point]bool{{1, 2}: true}), mark + `{"V":{"~#map":[[{"X":1,"Y":2},true]]}}`},
		{savedAs(t, new(*int)), mark + `{"V":{"~#some":null}}`},
		{savedAs(t, []any{5, 5.0, "a", nil, map[string]any{}}), `{"V":[5,5.0,"a",null,{}]}`},
		{savedAs(t, []any{int32(5), square{1}, big.NewInt(1), 1500 * time.Millisecond}),
			mark + `{"V":[{"~#as":["int32",5]},{"~#class":["coracle.square",{"Side":1}]},` +
				`{"~#int":"1"},{"~#duration":"1.5"}]}`},
		{savedAs(t, []*square{job, job}),
			`{"~#state":1,"shared":[{"Side":1}]}` + "\n" + `{"V":[{"~#ref":0},{"~#ref":0}]}`},
		{savedAs(t, [][]square{jobs[:2], jobs[1:]}),
			`{"~#state":1,"shared":[[{"Side":1},{"Side":2},{"Side":3}]]}` + "\n" +
				`{"V":[{"~#part":[0,"[]coracle.square",[0,2]]},{"~#part":[0,"[]coracle.square",[1,3]]}]}`},
	} {
		same(t, c[0], c[1])
	}
}

func TestTimesStayKeys(t *testing.T) {
	now := time.Now().Truncate(time.Hour)
	savedAs(t, map[time.Time]int{now: 1, now.UTC(): 2})
	state := &one[time.Time]{time.Now()}
	if got := mustLoad(t, new(one[time.Time]), mustKeep(t, state).mustSave(t)); got.V != state.V.Round(0) {
		t.Error(got, state)
	}
}

func TestPointersAsKeysHaveAnOrder(t *testing.T) {
	type state struct {
		Done map[*square]bool
		All  []*square
	}
	first := &state{Done: map[*square]bool{}}
	for side := range 20 {
		first.All = append(first.All, &square{side})
		first.Done[first.All[side]] = true
	}
	saved := mustKeep(t, first).mustSave(t)
	got := mustLoad(t, new(state), saved)
	same(t, got.Done[got.All[7]], true)
	same(t, mustKeep(t, got).mustSave(t), saved)
}

func TestLongChainsNeedNoLongStack(t *testing.T) {
	type link struct{ Next *link }
	for _, length := range []int{9_000, 100_000} {
		state := new(link)
		for range length {
			state = &link{state}
		}
		saved := mustKeep(t, state).mustSave(t)
		same(t, strings.HasPrefix(saved, markPrefix), length > maxDepth)
		count := 0
		for at := mustLoad(t, new(link), saved); at.Next != nil; at = at.Next {
			count++
		}
		same(t, count, length)
	}
}

func TestWhatOtherLanguagesWriteIsRead(t *testing.T) {
	type state struct {
		Set     map[string]struct{}
		Pairs   map[[2]int]string
		Big     *big.Int
		Small   int
		Length  time.Duration
		Text    string
		Job     *square
		Nothing *int
		Rest    []any
	}
	rest := `[{"~#set":[1]},{"~#decimal":"1.50"},{"~#time":"2026-12-27T10:00:00"},{"~#map":[[1,2]]},{"~#some":null}]`
	got := mustLoad(t, new(state), `{"Set":{"~#set":["a"]},`+
		`"Pairs":{"[1,2]":"a","~#:{\"~#tuple\":[3,4]}":"b"},"Big":{"~#int":"7"},`+
		`"Small":{"~#int":"-1"},"Length":{"~#duration":"-1.5"},"Text":"\ud800","Job":{"~#class":["Job",{"side":1}]},`+
		`"Nothing":{"~#undefined":null},"Rest":`+rest+"}\n"+mark)
	same(t, mustKeep(t, &one[[]any]{got.Rest}).mustSave(t), mark+`{"V":`+rest+"}")
	got.Rest = nil
	same(t, got, &state{map[string]struct{}{"a": {}}, map[[2]int]string{{1, 2}: "a", {3, 4}: "b"}, big.NewInt(7), -1,
		-1500 * time.Millisecond, "\xed\xa0\x80", &square{1}, nil, nil})
}

func TestAReaderNeverRoundsOrDrops(t *testing.T) {
	shared := `{"~#state":1,"shared":[{"Side":1}]}` + "\n"
	names(t, refusal(t, new(one[[]square]), `{"V":[{"Side":1,"Colour":2}]}`), "V[0].Colour", "Migrate")
	names(t, refusal(t, new(one[int8]), `{"V":300}`), "V: 300")
	names(t, refusal(t, new(one[int]), `{"V":null}`), "V: ")
	names(t, refusal(t, new(one[float64]), `{"V":9007199254740993}`), "V: ")
	names(t, refusal(t, new(one[float32]), `{"V":0.123456789012}`), "V: ")
	names(t, refusal(t, new(one[[1]int]), `{"V":[1,2]}`), "V: ")
	names(t, refusal(t, new(one[map[int]int]), `{"V":{"1":1,"01":2}}`), `V["01"]`)
	names(t, refusal(t, new(one[time.Time]), `{"V":"2026-12-27T10:00:00.0000000001Z"}`), "finer")
	names(t, refusal(t, new(one[time.Time]), `{"V":"2026-12-27T10:00:00Z[Nowhere]"}`), "Nowhere")
	names(t, refusal(t, new(one[string]), mark+`{"V":{"~#bytes":"YQ=="}}`), "V: ")
	names(t, refusal(t, new(one[any]), mark+`{"V":{"~#novel":1}}`), "V: ", "~#novel")
	names(t, refusal(t, new(one[any]), mark+`{"V":{"~#class":["Stranger",{}]}}`), "V: ", "Stranger", "Register")
	names(t, refusal(t, new(one[[]square]), shared+`{"V":[{"~#ref":0},{"~#ref":0}]}`), "V[1]: is shared")
	names(t, refusal(t, new(one[int]), `{"~#state":2}`+"\n{}"), "form 2")
	names(t, refusal(t, new(one[int]), `{"V":1} {}`), "after")
}

func TestAllFaultsOfTypesAreToldAtOnce(t *testing.T) {
	type inner struct{ secret int }
	type state struct {
		count   int
		Inner   map[string][]inner
		Done    chan bool
		Notify  func()
		Closer  io.WriterAt
		Builder strings.Builder
		Fine    func() `json:"-"`
	}
	_, err := keep(new(state))
	names(t, err, "state.count", "state.Inner[][].secret", "state.Done", "state.Notify", "state.Closer", "Register",
		"state.Builder", "Hook")
	same(t, strings.Count(err.Error(), " | ")+1, 6)
}

type note struct{ Text string }

func (n note) MarshalJSON() ([]byte, error)     { return json.Marshal(n.Text) }
func (n *note) UnmarshalJSON(text []byte) error { return json.Unmarshal(text, &n.Text) }

func TestWhatCannotBeSavedIsNamed(t *testing.T) {
	type cached struct {
		Cache int `json:"-"`
		Into  *int
	}
	inside := new(cached)
	inside.Into = &inside.Cache
	for name, state := range map[string]any{`V["f"]`: &one[map[string]any]{map[string]any{"f": t.Fail}}, "Into": inside,
		"V: Marshal": &one[note]{note{"\xff"}}} {
		_, err := mustKeep(t, state).save()
		names(t, err, name)
	}
	savedAs(t, note{"\ufffd"})
	// A later build may declare what this one does not.
	mustKeep(t, &one[any]{errors.New("late")}).mustSave(t)
}

func TestAFieldMayBeNamedLikeATag(t *testing.T) {
	savedAs(t, struct {
		Ref float64 `json:"~#ref"`
	}{math.NaN()})
}
