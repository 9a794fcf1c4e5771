package coracle

import (
	"cmp"
	"encoding/json"
	"errors"
	"math"
	"strings"
	"testing"
)

type store struct {
	Jobs    []*square `json:"jobs"`
	Current *square   `json:"current"`
	Price   int       `json:"price"`
	Most    int       `json:"most,omitempty"`
}

func (s *store) Migrate(old *Old) error {
	old.Take("items", &s.Jobs)
	old.Drop("visits")
	var price string
	if old.Take("price", &price) {
		s.Price = len(price)
	}
	if old.Lacks("jobs") {
		s.Most = 10
	}
	return nil
}

func TestMigrateRenamesDropsAndRetypes(t *testing.T) {
	saved := `{"~#state":1,"shared":[{"Side":1}]}` + "\n" + `{"V":[{"items":[{"~#ref":0}],"visits":3,` +
		`"current":{"~#ref":0},"price":"xx"}]}`
	job := &square{1}
	same(t, mustLoad(t, new(one[[]store]), saved).V, []store{{[]*square{job}, job, 2, 10}})
	roundTrips(t, zero, func(s *store) { s.Price = 5 })
	names(t, refusal(t, new(store), `{"other":1}`), "other: ")
	names(t, refusal(t, new(store), `{"price":true}`), "price: want a text")
}

func TestThePathOfAnUnknownFieldIsData(t *testing.T) {
	for saved, path := range map[string]string{
		`{"V":{"a.b":{"jobs":[{"Old":1}]}}}`: `["V",null,"jobs",null,"Old"]`,
		`{"V":{"a":{"other":1}}}`:            `["V",null,"other"]`,
		`{"V":{"a":{"price":true}}}`:         `[]`,
	} {
		var failure *fault
		if !errors.As(refusal(t, new(one[map[string]store]), saved), &failure) {
			t.Fatal("no fault for", saved)
		}
		same(t, failure.report().Error(), `{"unknown_field":`+path+`}`)
	}
}

// renamed migrates with encoding/json and rebuilds its index.
type renamed struct {
	Tasks  []*square      `json:"tasks"`
	Open   bool           `json:"open,omitempty"`
	Stock  map[string]int `json:"stock"`
	Mean   float64        `json:"mean,omitempty"`
	Any    any            `json:"any,omitempty"`
	Newest *square        `json:"-"`
	count  int
	calls  int
}

func (r *renamed) UnmarshalJSON(text []byte) error {
	type plain renamed
	both := struct {
		*plain
		Items []*square `json:"items"`
	}{plain: (*plain)(r)}
	err := json.Unmarshal(text, &both)
	if both.Items != nil {
		r.Tasks = both.Items
	}
	if r.count = len(r.Tasks); r.count > 0 {
		r.Newest = r.Tasks[r.count-1]
	}
	return err
}

func firstRenamed() *renamed { return &renamed{Open: true, Stock: map[string]int{"a": 1}} }

func (r *renamed) add() {
	r.Newest = &square{1}
	r.Tasks, r.count, r.Open = append(r.Tasks, r.Newest), r.count+1, false
	clear(r.Stock)
}

func TestUnmarshalJSONStillMigrates(t *testing.T) {
	want := firstRenamed()
	want.add()
	same(t, mustLoad(t, firstRenamed(), `{"items":[{"Side":1}],"stock":{}}`), want)
	same(t, roundTrips(t, firstRenamed, (*renamed).add), `{"tasks":[{"Side":1}],"open":false,"stock":{}}`)
	names(t, refusal(t, firstRenamed(), mark+`{"mean":{"~#float":"NaN"}}`), "~#float", "Migrate")
}

func TestWhatUnmarshalJSONWouldLoseIsSavedPastIt(t *testing.T) {
	for _, change := range []func(*renamed){
		func(r *renamed) { r.calls = 7 },
		func(r *renamed) { r.Mean = math.NaN() },
		func(r *renamed) { r.Any = 5 },
		func(r *renamed) { r.Tasks = append(r.Tasks, r.Newest) },
	} {
		roundTrips(t, firstRenamed, func(r *renamed) { r.add(); change(r) })
	}
}

type (
	shown    int
	parsed   int
	lowered  string
	defaults struct{ Retries int }
)

func (shown) MarshalText() ([]byte, error) { return []byte("shown"), nil }

func (p *parsed) UnmarshalText(text []byte) error {
	if *p = parsed(len(text)); len(text) == 0 {
		return errors.New("empty")
	}
	return nil
}

func (l *lowered) UnmarshalText(text []byte) error {
	*l = lowered(strings.ToLower(string(text)))
	return nil
}

func (d *defaults) UnmarshalJSON(text []byte) error {
	type plain defaults
	err := Unmarshal(text, (*plain)(d))
	d.Retries = cmp.Or(d.Retries, 3)
	return err
}

func TestHalfOfAPairLosesNothing(t *testing.T) {
	same(t, savedAs(t, map[shown]shown{1: 2}), `{"V":{"1":2}}`)
	same(t, savedAs(t, map[parsed]parsed{10: 20}), `{"V":{"10":20}}`)
	same(t, savedAs(t, lowered("a")), `{"V":"a"}`)
	savedAs(t, lowered("A"))
	savedAs(t, lowered("\xff"))
	same(t, savedAs(t, []defaults{{1}}), `{"V":[{"Retries":1}]}`)
	savedAs(t, []defaults{{0}})
}

func TestATypeMayGetAnotherName(t *testing.T) {
	Register[square]("Quadrat")
	same(t, mustLoad(t, new(one[shape]), mark+`{"V":{"~#class":["Quadrat",{"Side":2}]}}`).V, square{2})
}

// counted has a hook that inspects the saved value.
type counted struct{ sides int }

func TestAHookGetsWholeValuesDeepInAState(t *testing.T) {
	Hook(func(c *counted) []square { return []square{{c.sides}} }, func(c *counted, saved []square) error {
		c.sides = saved[0].Side
		return nil
	})
	type link struct {
		Count counted
		Next  *link
		First *link
	}
	roundTrips(t, zero, func(first *link) {
		for at, n := first, 1; n < 500; at, n = at.Next, n+1 {
			at.Next = &link{Count: counted{n}, First: first}
		}
	})
}
