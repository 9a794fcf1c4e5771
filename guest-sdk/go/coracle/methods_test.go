package coracle

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"strings"
	"testing"
	"time"
)

type harbour struct{ Boats int }

type berth struct {
	Row  uint8   `json:"row"`
	Note *string `json:"note"`
	Next []berth `json:"next,omitempty"`
}

type arrival struct {
	BoatID string
	Nights int    `default:"2"`
	Flag   string `json:"Flag" default:"none"`
	Berth  *berth
}

type manifest struct {
	Weight float64
	Cargo  any
	Crew   []string
	Note   *string
}

var dawn = time.Unix(5, 0)

func (h *harbour) Arrive(a arrival) (arrival, error) {
	h.Boats++
	Emit("arrived", a.BoatID)
	if a.Nights > 9 {
		return a, errors.New("too long")
	}
	return a, nil
}

func (h *harbour) Leave() error { return fmt.Errorf("low water: %w", Wait("tide")) }

func (h *harbour) Load(m manifest) {
	At(dawn, h.Load, m)
	Cancel(h.Sweep, nil)
}

func (h *harbour) Sweep() int64 { return Due().Unix() }

func (h *harbour) Postpone() { After(math.MaxInt64, h.Sweep, nil) }

func (h *harbour) OnMembers(m struct{ Voters []uint64 }) int { return len(m.Voters) }

func (h *harbour) Lists() (lists struct {
	Names []string
	Fees  map[string]int
}) {
	return lists
}

func (h *harbour) Shout() { Emit("noise", nil) }

func serveHarbour(t *testing.T) *harbour {
	h := &harbour{}
	Serve(h, Command(h.Arrive), Command(h.Leave), Command(h.Load), Command(h.Postpone),
		Timer(h.Sweep), Timer(h.OnMembers), Query(h.Lists), Query(h.Shout))
	if err := served.err(); err != nil {
		t.Fatal(err)
	}
	return h
}

// outcomes applies commands, and formats the status, result and effects of each.
func outcomes(due uint64, commands ...string) (spelled []string) {
	var frame []byte
	for _, command := range commands {
		frame = appendSized(frame, command)
	}
	out.Reset()
	served.applyAll(frame, due)
	number := func() uint32 { return binary.LittleEndian.Uint32(out.Next(4)) }
	text := func() string { return string(out.Next(int(number()))) }
	for range number() {
		status := out.Next(1)[0]
		line := fmt.Sprint(status, " ", text())
		if status == statusOK {
			for range number() {
				switch out.Next(1)[0] {
				case emitEffect:
					line += " | emit " + text() + " " + text()
				case addEffect:
					line += fmt.Sprint(" | set ", binary.LittleEndian.Uint64(out.Next(8)), " ", text())
				case cancelEffect:
					line += " | cancel " + text()
				}
			}
		}
		spelled = append(spelled, line)
	}
	if out.Len() > 0 {
		spelled = append(spelled, "left over: "+out.String())
	}
	return spelled
}

func asked(question string) (string, error) {
	out.Reset()
	err := served.query([]byte(question))
	return out.String(), err
}

func bug(do func()) (err error) {
	defer func() { err, running.isCommand = fmt.Errorf("%v", recover()), false }()
	do()
	return nil
}

func TestAFrameEndsWithWhatMustBeUndone(t *testing.T) {
	serveHarbour(t)
	same(t, outcomes(0,
		"arrive {\"boat_id\":\"a\",\n\"nights\":0,\"berth\":{\"row\":1}}", `arrive {"boat_id":"b"}`,
		`arrive {"boat_id":"c","nights":10}`, "leave",
	), []string{
		`0 {"BoatID":"a","Nights":0,"Flag":"none","Berth":{"row":1,"note":null}} | emit arrived "a"`,
		`0 {"BoatID":"b","Nights":2,"Flag":"none","Berth":null} | emit arrived "b"`,
		"129 too long",
	})
}

func TestABadCallRunsNothing(t *testing.T) {
	h := serveHarbour(t)
	for command, want := range map[string]string{
		``:       `there is no command ""`,
		`sweep`:  `there is no command "sweep"; there are arrive, leave, load, postpone`,
		`lists`:  `there is no command "lists"`,
		`arrive`: "arrive: the argument `boat_id` is missing",
		`arrive {"BoatID":"a"}`: `arrive: there is no parameter "BoatID"; ` +
			`there are boat_id, nights, Flag, berth`,
		`arrive {"boat_id":1}`:                 "arrive: boat_id: want a text, not 1",
		`arrive {"boat_id":null}`:              "arrive: boat_id: a string cannot be null",
		`arrive {"boat_id":"a","boat_id":"a"}`: "arrive: the argument `boat_id` comes twice",
		`arrive {"boat_id":"a","berth":{}}`:    "arrive: berth: the field `row` is missing",
		`arrive {"boat_id":"a"} 1`:             "arrive: want nothing after the value",
		`arrive ["a"]`:                         "arrive: want an object",
		`arrive {"boat_id":"\ud800"}`:          "arrive: a text has half",
		"arrive {\"boat_id\":\"\xff\"}":        "arrive: the arguments are not UTF-8",
		`leave {"now":true}`:                   `leave: there is no parameter "now"; there are none`,
	} {
		if got := outcomes(0, command, "leave {}"); len(got) != 2 || !strings.HasPrefix(got[0], "3 "+want) {
			t.Errorf("%s: got %q, want %q", command, got, want)
		}
	}
	same(t, h.Boats, 0)
}

func TestTimersReachCommandsAndTheirOwnMethods(t *testing.T) {
	serveHarbour(t)
	const due = 7e9
	same(t, outcomes(due, "sweep {}"), []string{"0 7"})
	same(t, outcomes(due, "leave {}"), []string{"130 tide"})
	same(t, outcomes(due, `on_members {"index":3,"learners":[],"voters":[1,2],"witnesses":[]}`), []string{"0 2"})
	same(t, outcomes(due, "lists")[0][0], byte('3'))
	same(t, Due().IsZero(), true)
}

func TestTheCommandOfATimerIsCanonical(t *testing.T) {
	serveHarbour(t)
	got := outcomes(0, `load {"weight":-0.0,"crew":null,"cargo":{"z":[1e22,2.0,0.5],"a":"\u2028\u00e9\\u2028\n"}}`)
	cargo := "{\"a\":\"\u2028\u00e9" + `\\u2028\n","z":[10000000000000000000000,2,0.5]}`
	same(t, got, []string{`0 null | set 5000000000 load {"cargo":` + cargo + `,"crew":[],"weight":0} ` +
		`| cancel sweep {}`})
	same(t, outcomes(0, "postpone"), []string{"0 null | set 9223372036854775807 sweep {}"})
	same(t, []time.Duration{Seconds(0.3), Seconds(-1), Seconds(1e300)},
		[]time.Duration{300 * time.Millisecond, 0, math.MaxInt64})
}

func TestQueries(t *testing.T) {
	serveHarbour(t)
	answer, err := asked("lists")
	same(t, []any{answer, err}, []any{`{"Names":[],"Fees":{}}`, nil})
	_, err = asked("leave")
	names(t, err, `there is no query "leave"; there are lists, shout`)
	staged.isSet = true
	defer func() { staged.isSet = false }()
	names(t, bug(func() { asked("shout") }), "Emit works only in a command")
}

func TestAWrongEffectIsABugAtOnce(t *testing.T) {
	h := serveHarbour(t)
	for want, do := range map[string]func(){
		"cannot call this string":     func() { At(dawn, "sweep", nil) },
		"cannot call this func()":     func() { At(dawn, h.Shout, nil) },
		"sweep takes no arguments":    func() { Cancel(h.Sweep, 1) },
		"takes a coracle.manifest":    func() { At(dawn, h.Load, nil) },
		"argument `weight`":           func() { At(dawn, h.Load, manifest{Weight: math.NaN()}) },
		`"a\nb" is not a valid topic`: func() { Emit("a\nb", 1) },
		`"" is not a valid topic`:     func() { _ = Wait("") },
	} {
		running.isCommand = true
		names(t, bug(do), want)
	}
}

func TestTheSchemaHasTheTypes(t *testing.T) {
	h := &harbour{}
	Serve(h, Command(h.Arrive).Doc("Moors."), Command(h.Leave), Event[map[string]time.Time]("tide"))
	var schema struct {
		Methods []map[string]json.RawMessage
		Events  json.RawMessage
	}
	if err := json.Unmarshal(served.schema(), &schema); err != nil {
		t.Fatal(err)
	}
	same(t, string(schema.Methods[0]["doc"]), `"Moors."`)
	same(t, string(schema.Methods[0]["params"]), `[{"name":"boat_id","type":{"type":"string"}},`+
		`{"default":2,"name":"nights","optional":true,"type":{"type":"integer"}},`+
		`{"default":"none","name":"Flag","optional":true,"type":{"type":"string"}},`+
		`{"default":null,"name":"berth","optional":true,"type":{"anyOf":[{"properties":{`+
		`"row":{"maximum":255,"minimum":0,"type":"integer"},`+
		`"note":{"anyOf":[{"type":"string"},{"type":"null"}]},"next":{"items":{},"type":"array"}},`+
		`"required":["row"],"title":"berth","type":"object"},{"type":"null"}]}}]`)
	same(t, strings.Contains(string(schema.Methods[0]["result"]), `"required":["row","note"]`), true)
	leave, _ := json.Marshal(schema.Methods[1])
	same(t, string(leave), `{"kind":"command","name":"leave","params":[],"result":{"type":"null"}}`)
	same(t, string(schema.Events), `[{"topic":"tide",`+
		`"type":{"additionalProperties":{"format":"date-time","type":"string"},"type":"object"}}]`)
}

type openCargo struct {
	AllowUnknownFields
	SealID []byte
}

func (h *harbour) Inspect(openCargo) {}

func TestTheSchemaHasTheKnownArgumentsOfAnOpenMethod(t *testing.T) {
	h := &harbour{}
	Serve(h, Command(h.Inspect))
	want := `"open_params":{"properties":{"seal_id":{"format":"byte","type":"string"}},"type":"object"}`
	same(t, strings.Contains(string(served.schema()), want), true)
	same(t, strings.Contains(string(served.schema()), `"params"`), false)
}

// UUID imitates the type in the common UUID packages.
type UUID [16]byte

func (id UUID) MarshalText() ([]byte, error) { return id[:], nil }
func (id *UUID) UnmarshalText([]byte) error  { return nil }

func TestTheSchemaSaysWhatValuesStandFor(t *testing.T) {
	for _, it := range []struct{ value, format any }{
		{time.Second, "nanoseconds"}, {[]byte{}, "byte"}, {big.Int{}, "bigint"}, {big.Float{}, "decimal"},
		{UUID{}, "uuid"},
		{int64(0), nil}, {[16]int{}, nil},
	} {
		same(t, schemaBuilder{}.shape(planOf(reflect.TypeOf(it.value)))["format"], it.format)
	}
	same(t, schemaBuilder{}.shape(planOf(reflect.TypeFor[map[UUID]int]()))["propertyNames"],
		any(formatted("string", "uuid")))
}

func TestTheSchemaHasIntegerKeysExceptInRows(t *testing.T) {
	same(t, schemaBuilder{}.shape(planFor[map[int64]string]())["x-keys"], any(typed("integer")))
	durations := schemaBuilder{isInput: true}.shape(planFor[map[time.Duration]string]())
	same(t, durations["x-keys"], any(formatted("integer", "nanoseconds")))
	same(t, schemaBuilder{}.shape(planFor[map[string]string]())["x-keys"], nil)
	same(t, schemaBuilder{isRow: true}.shape(planFor[map[int64]string]())["x-keys"], nil)
}

type wrongDefault struct {
	Nights int `default:"two"`
}

func (h harbour) Copied()                      {}
func (h *harbour) Bare(int)                    {}
func (h *harbour) Pair() (int, int)            { return 0, 0 }
func (h *harbour) Timed(time.Time)             {}
func (h *harbour) Secret(struct{ nights int }) {}
func (h *harbour) Preset(wrongDefault)         {}

func TestWrongDeclarationsAreAllNamed(t *testing.T) {
	h := &harbour{}
	Serve(h, Query(h.Copied), Command(h.Bare), Command(h.Pair), Command(h.Timed), Command(h.Secret), Command(h.Preset),
		Command(h.OnMembers), Command(h.Leave), Query(h.Leave), Command(func() {}), Command(nil), Command(3),
		Event[int](""))
	names(t, served.err(), "Copied: the method would use a stale copy of the state; give it the receiver *harbour",
		"Bare: invalid signature func(int)",
		"Pair: invalid signature func() (int, int)", "Timed: time.Time is encoded as one value",
		"nights: the field is not exported",
		`the default "two" is not a valid int`, "OnMembers: only Coracle", "leave is declared twice",
		"a function literal", "3 is not a method",
		"is not a valid topic")
}

func TestNamesAreSnakeCase(t *testing.T) {
	for name, want := range map[string]string{
		"Push": "push", "DeadLetters": "dead_letters", "UserIDs": "user_ids", "HTTPPort": "http_port", "ID": "id",
		"Sha256Sum": "sha256_sum", "onStart": "on_start", "IsSet": "is_set", "Old_Name": "old_name",
	} {
		same(t, snakeCase(name), want)
	}
}

func TestAQueryMarksAWaitAndABadCallForTheHost(t *testing.T) {
	h := &harbour{}
	Serve(h, Query(h.Leave))
	for question, want := range map[string]string{
		"leave": "\x02not yet: tide",
		"stay":  "\x03bad call: there is no query \"stay\"; there are leave",
	} {
		if _, err := asked(question); err == nil || err.Error() != want {
			t.Errorf("%s: got %q, want %q", question, err, want)
		}
	}
}

type colour string

type opaque struct{ Odd chan int }

func (opaque) MarshalJSON() ([]byte, error) { return []byte("1"), nil }

type paint struct {
	Colour colour  `json:"colour"`
	Trim   *colour `json:"trim"`
}

type coat struct {
	Layers int
	Recipe opaque
}

func (h *harbour) Paint(paint) coat { return coat{} }

func TestAnEnumIsKnownToClientsAndHeldToInCalls(t *testing.T) {
	h := &harbour{}
	Enum[colour]("red", "tar")
	Serve(h, Command(h.Paint))
	got := outcomes(0, `paint {"colour":"tar","trim":null}`, `paint {"colour":"red","trim":"blue"}`)
	same(t, got, []string{`0 {"Layers":0,"Recipe":1}`, `3 paint: trim: want "red" or "tar"`})
	same(t, strings.Contains(string(served.schema()), `{"enum":["red","tar"],"title":"colour"}`), true)

	var tins map[colour]int
	same(t, Unmarshal([]byte(`{"red":1}`), &tins) == nil, true)
	same(t, Unmarshal([]byte(`{"blue":1}`), &tins) == nil, false)
}

func TestATypeThatNoSchemaExpressesSpoilsOnlyItself(t *testing.T) {
	properties := schemaBuilder{}.shape(planFor[coat]())["properties"].(json.RawMessage)
	same(t, string(properties), `{"Layers":{"type":"integer"},"Recipe":{}}`)
}

func (h *harbour) Clip(args struct{ Text string }) string {
	clipped := args.Text[:1]
	Emit("clipped", clipped)
	At(dawn, h.Clip, struct{ Text string }{clipped})
	return clipped
}

func TestTextThatIsNotUnicodeLeavesAsJSONThatAllCanRead(t *testing.T) {
	h := &harbour{}
	Serve(h, Command(h.Clip))
	same(t, outcomes(0, `clip {"text":"\ud83d"}`, `clip {"text":"\u00e9"}`), []string{
		"3 clip: a text has half of a surrogate pair",
		`0 "\ufffd" | emit clipped "\ufffd" | set 5000000000 clip {"text":"` + "\ufffd" + `"}`,
	})
}
