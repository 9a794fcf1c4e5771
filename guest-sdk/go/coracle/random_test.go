package coracle

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

type (
	point  struct{ X, Y int8 }
	shape  interface{ area() int }
	square struct{ Side int }
	circle struct{ Around *node }
	tags   map[string]bool
	Base   struct{ ID, Name string }
	Extra  struct {
		Note string `json:",omitempty"`
		Next *node  `json:",omitempty"`
	}
	lease struct {
		time.Time
		Owner string
	}
	day  struct{ time.Time }
	node struct {
		Base
		*Extra
		ID    int
		Next  *node
		Kids  []node
		Links map[string]*node
		Any   any
		Place *point
	}
)

func (square) area() int  { return 1 }
func (*circle) area() int { return 2 }

// everything has each kind of type that a state can have.
type everything struct {
	Bool   bool     `json:"bool,omitempty"`
	Int    int      `json:",omitzero"`
	Quoted int64    `json:",string"`
	Zero   float64  `json:",omitempty"`
	Half   *float32 `json:",string"`
	Text   string   `json:",string,omitempty"`
	Small  struct {
		A uint8
		B int16
		C uint32
		D uint64
		E complex128
	}
	Bytes   []byte
	Hash    [3]byte
	Blobs   [][]byte
	List    []int `json:",omitempty"`
	Lists   [][]int
	Number  *int
	Map     map[string]int `json:",omitempty"`
	Tags    []tags
	Twice   **string
	ToList  *[]int
	ToMap   *tags
	ToAny   *any
	Points  []point
	Grid    *[2][2]point
	ByPoint map[point]string
	ByFloat map[float64]bool
	ByBool  map[bool]struct{}
	ByArray map[[2]string]int
	ByInt   map[int16]*int
	ByAddr  map[netip.Addr]int
	Time    time.Time `json:",omitzero"`
	Times   []*time.Time
	Length  time.Duration
	Big     big.Int
	Bigs    map[string]big.Int
	ToBig   []*big.Int
	Rat     big.Rat
	Float   big.Float
	Raw     json.RawMessage
	Digits  json.Number
	URL     *url.URL
	Lease   lease
	Day     day
	Shapes  []shape
	Anys    []any
	Object  map[string]any
	Node    node
	Nodes   []*node
	Self    *everything
}

func init() {
	Register[square]()
	Register[*circle]()
	Hook((*url.URL).String, func(u *url.URL, text string) error { return u.UnmarshalBinary([]byte(text)) })
}

// A generator fills values randomly, often with references into values that it generated earlier.
type generator struct {
	*rand.Rand
	// plain restricts the generator to values that round-trip through encoding/json.
	plain bool
	made  []reflect.Value
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) text() (text string) {
	for range g.IntN(3) {
		text += pick(g, "a", "B", "7", " ", "~#", "~#ref", "~#:", "\"", "\\", "\n", "\b", "\x00", "\x7f", "<&>",
			"\u00fc", "\u2028", "\ufffd", "\U0001f6f6")
	}
	if !g.plain && g.IntN(8) == 0 {
		text += pick(g, "\xc3", "\xed\xa0\x80")
	}
	return text
}

func (g *generator) float() float64 {
	if !g.plain && g.IntN(4) == 0 {
		return pick(g, math.NaN(), math.Inf(1), math.Inf(-1), math.Copysign(0, -1))
	}
	return pick(g, 0, 5, 1e21, 1e-6, 1e-7, 1<<60, 1<<30, g.NormFloat64(), g.NormFloat64()*1e18, g.NormFloat64()*1e9)
}

func (g *generator) time() time.Time {
	t := time.Unix(g.Int64N(1<<32), pick(g, 0, g.Int64N(1e9))).UTC()
	if g.plain {
		return pick(g, t, t.In(time.FixedZone("", 19800+60)), time.Time{})
	}
	oslo, _ := time.LoadLocation("Europe/Oslo")
	t = pick(g, t, t, t.AddDate(20000, 0, 0), t.AddDate(-3000, 0, 0), t.AddDate(-200, 0, 0), time.Time{},
		time.Unix(1<<62, 0))
	return t.In(pick(g, time.UTC, time.Local, oslo, time.FixedZone("", 0), time.FixedZone("CET", 3600),
		time.FixedZone("", -100000)))
}

// special makes the values that cannot be filled field by field.
func (g *generator) special(v reflect.Value) bool {
	switch at := v.Addr().Interface().(type) {
	case *time.Time:
		*at = g.time()
	case *big.Int:
		at.Lsh(big.NewInt(g.Int64N(200)-100), pick[uint](g, 0, 100))
	case *big.Rat:
		at.SetFrac64(g.Int64N(200)-100, g.Int64N(9)+1)
	case *big.Float:
		if g.IntN(4) > 0 {
			at.SetPrec(pick[uint](g, 10, 53, 64, 200)).SetMode(pick(g, big.ToNearestEven,
				big.ToZero)).Quo(big.NewFloat(g.NormFloat64()), big.NewFloat(3))
		}
	case *json.RawMessage:
		*at = pick(g, nil, []byte{}, []byte("null"), []byte(`{"a": 1.50}`), []byte("[\n]"), []byte(`{"~#ref":0}`),
			[]byte(`{"\u007e#":0}`), []byte("{"))
	case *json.Number:
		*at = pick[json.Number](g, "", "1.50", "123456789012345678901234567890", "many")
	case *netip.Addr:
		*at = netip.AddrFrom4([4]byte{127, 0, 0, byte(g.IntN(9))})
	case *url.URL:
		*at = url.URL{Scheme: "file", Path: "/" + pick(g, "a", "b")}
	default:
		return false
	}
	return true
}

func (g *generator) fill(v reflect.Value, depth int) {
	if g.special(v) {
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(g.IntN(2) == 0)
	case reflect.String:
		v.SetString(g.text())
	case reflect.Float32, reflect.Float64:
		v.SetFloat(g.float())
	case reflect.Complex128:
		v.SetComplex(complex(g.NormFloat64(), 1))
	case reflect.Struct:
		for i := range v.NumField() {
			g.place(v.Field(i), depth)
		}
	case reflect.Array:
		for i := range v.Len() {
			g.place(v.Index(i), depth)
		}
	case reflect.Pointer, reflect.Slice, reflect.Map, reflect.Interface:
		if v.SetZero(); g.IntN(5) > 0 && !g.share(v) && depth < 4 && v.Type() != reflect.TypeFor[*everything]() {
			g.make(v, depth+1)
		}
	default:
		if number := pick(g, 0, 1, g.Uint64(), 1<<63); v.CanInt() {
			v.SetInt(int64(number))
		} else {
			v.SetUint(number)
		}
	}
}

// place fills a variable that others may point to.
func (g *generator) place(v reflect.Value, depth int) {
	g.made = append(g.made, v)
	g.fill(v, depth)
}

func (g *generator) share(v reflect.Value) bool {
	if g.plain || g.IntN(3) > 0 || len(g.made) == 0 {
		return false
	}
	for _, index := range g.Perm(len(g.made)) {
		other := g.made[index]
		switch {
		case v.Kind() == reflect.Pointer && other.Type() == v.Type().Elem():
			v.Set(other.Addr())
		case v.Kind() == reflect.Map && other.Type() == v.Type():
			v.Set(other)
		case v.Kind() == reflect.Slice &&
			(other.Type() == v.Type() || other.Kind() == reflect.Array && other.Type().Elem() == v.Type().Elem()):
			from := pick(g, 0, g.IntN(other.Len()+1))
			v.Set(other.Slice(from, pick(g, other.Len(), from+g.IntN(other.Len()-from+1))))
			if other.Kind() == reflect.Slice && other.Len() > 2 && from == 1 && g.IntN(2) == 0 {
				other.SetLen(2)
			}
		default:
			continue
		}
		return true
	}
	return false
}

func (g *generator) make(v reflect.Value, depth int) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		g.place(v.Elem(), depth)
	case reflect.Slice:
		count := g.IntN(4)
		v.Set(reflect.MakeSlice(v.Type(), count, count))
		for all, i := v.Slice(0, count), 0; i < count; i++ {
			g.place(all.Index(i), depth)
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range g.IntN(3) {
			key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			g.fill(key, depth)
			g.fill(value, depth)
			v.SetMapIndex(key, value)
		}
	case reflect.Interface:
		model := pick[any](g, square{}, &square{}, &circle{})
		if v.Type().NumMethod() == 0 {
			model = pick[any](g, model, false, "", 0, 0.0, int8(0), uint64(0), float32(0), []any{}, []any{},
				map[string]any{}, map[string]any{}, []int{},
				[]byte{}, map[point][]string{}, [2]bool{}, tags{}, &tags{}, point{}, &point{}, &node{}, new(any),
				new(int), time.Time{}, time.Second,
				new(big.Int), big.Int{}, new(big.Rat), new(big.Float), json.Number(""), json.RawMessage{}, &url.URL{},
				lease{}, &day{})
		}
		value := reflect.New(reflect.TypeOf(model)).Elem()
		g.fill(value, depth)
		v.Set(value)
	}
}

func fillAtRandom(state any, seed uint64, plain bool) {
	g := generator{Rand: rand.New(rand.NewPCG(seed, 0)), plain: plain}
	g.place(reflect.ValueOf(state).Elem(), 0)
}

func TestRandomStatesComeBack(t *testing.T) {
	for seed := range uint64(400) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			first := func() *everything {
				state := new(everything)
				if seed%2 == 1 {
					fillAtRandom(state, seed+1000, false)
				}
				return state
			}
			roundTrips(t, first, func(state *everything) {
				*state = everything{}
				fillAtRandom(state, seed, false)
			})
		})
	}
}

// plainData contains the types that earlier SDKs saved correctly with encoding/json alone.
type plainData struct {
	Base
	Bool   bool    `json:"bool,omitempty"`
	Int    int     `json:",omitzero"`
	Quoted int64   `json:"q,string"`
	Text   string  `json:",string"`
	Half   float32 `json:",omitempty"`
	Floats []float64
	Bytes  []byte
	Hash   [2]byte
	Texts  map[string]string
	ByInt  map[int16]*point
	ByAddr map[netip.Addr][]uint64
	Time   time.Time
	Day    day
	Length time.Duration
	Big    *big.Int
	Rat    *big.Rat
}

func TestPlainDataHasTheBytesOfEncodingJSON(t *testing.T) {
	for seed := range uint64(400) {
		var want bytes.Buffer
		saved := roundTrips(t, zero, func(state *plainData) {
			fillAtRandom(state, seed, true)
			encoder := json.NewEncoder(&want)
			encoder.SetEscapeHTML(false)
			if err := encoder.Encode(state); err != nil {
				t.Fatal(err)
			}
			out.Reset()
			write(state)
		})
		same(t, saved, strings.TrimSpace(want.String()))
		same(t, out.String(), saved)
	}
}

func TestDamagedStatesCauseNoPanic(t *testing.T) {
	for seed := range uint64(40) {
		state, random := new(everything), rand.New(rand.NewPCG(seed, 1))
		k := mustKeep(t, state)
		fillAtRandom(state, seed, false)
		saved := k.mustSave(t)
		for range 50 {
			damaged := []byte(saved)
			damaged[random.IntN(len(damaged))] = `0129"[]{},:n-`[random.IntN(13)]
			_ = mustKeep(t, new(everything)).load(damaged)
		}
	}
}
