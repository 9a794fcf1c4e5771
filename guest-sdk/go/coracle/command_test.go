package coracle

import (
	"encoding/json"
	"math"
	"math/big"
	"strings"
	"testing"
	"time"
)

func means[C any](t *testing.T, text string, want C) {
	t.Helper()
	got, err := parse[C]([]byte(text))
	if err != nil {
		t.Errorf("%s: %v", text, err)
	}
	same(t, got, want)
}

func malformed[C any](t *testing.T, text string, parts ...string) {
	t.Helper()
	_, err := parse[C]([]byte(text))
	names(t, err, append(parts, "")...)
}

type request struct {
	Lock    string
	Seconds int
	Where   []point
}

func TestACommandMeansWhatItSays(t *testing.T) {
	means(t, ` {"lock":"door","SECONDS":60,"where":null} `, request{"door", 60, nil})
	malformed[request](t, `{"lock":"door","second":60}`, "second: no such field", "Seconds")
	malformed[request](t, `{"where":[{"z":1}]}`, "where[0].z")
	malformed[request](t, `{"seconds":60,"Seconds":0}`, "twice")
	malformed[request](t, `{"seconds":"60"}`, "seconds: want a number")
	malformed[request](t, `{} {}`, "after")
	malformed[request](t, `{"lock":"a",}`)
	malformed[request](t, `{"lock":"\ud800"}`, "surrogate")
	malformed[map[string]int](t, `{"a":1,"a":2}`, "twice")
	malformed[struct{ ID, Id int }](t, `{"id":1}`, "id: ")
	malformed[[1]int](t, `[1,2]`)
	malformed[defaults](t, `{"retry":1}`, "retry")
	malformed[any](t, strings.Repeat("[", 9901)+strings.Repeat("]", 9901), "too deep")
	means[any](t, `{"~#ref":0}`, map[string]any{"~#ref": 0.0})
}

func TestUnknownFieldsCanBeAllowed(t *testing.T) {
	type lenient struct {
		AllowUnknownFields
		Lock string
	}
	means(t, `{"trace":[1],"lock":"door"}`, lenient{Lock: "door"})
	names(t, refusal(t, new(lenient), `{"trace":1}`), "trace")
}

func TestWholeNumbersAreNeverRounded(t *testing.T) {
	malformed[any](t, `9007199254740993`, "float64")
	malformed[map[string]any](t, `{"id":[1234567890123456789]}`, `["id"][0]`)
	malformed[float64](t, `9007199254740993.0`)
	malformed[float64](t, `9.007199254740993e15`)
	malformed[float32](t, `1.6777217E7`)
	malformed[float64](t, `1e999`)
	means(t, `6.020e23`, 6.02e23)
	means(t, `1.152921504606846976e18`, float64(1<<60))
	malformed[float32](t, `16777217`)
	malformed[int64](t, `9223372036854775808`)
	malformed[uint](t, `-1`)
	means[any](t, `9007199254740992`, float64(1<<53))
	means(t, `0.123456789012`, float32(0.123456789012))
	means(t, `1234567890123456789`, int64(1234567890123456789))
	means(t, `1267650600228229401496703205376`, new(big.Int).Lsh(big.NewInt(1), 100))
}

func TestWhatIsNoJSONIsAText(t *testing.T) {
	means(t, `put "a"`, `put "a"`)
	means(t, `{"a":1}`, `{"a":1}`)
	means(t, `"a\n"`, "a\n")
	means[any](t, `5 boats`, "5 boats")
	means(t, `123`, parsed(3))
	means(t, `1m30s`, 90*time.Second)
	means(t, `1970-01-01T00:00:00Z`, time.Unix(0, 0).UTC())
	means(t, `{"owner":"ann","time":"1970-01-01T00:00:00Z"}`, lease{time.Unix(0, 0).UTC(), "ann"})
	means(t, `[1, 2]`, json.RawMessage(`[1, 2]`))
	malformed[time.Duration](t, `1.5`)
	malformed[float64](t, `NaN`)
}

func TestAnswersHaveBareForms(t *testing.T) {
	job := &square{1}
	for want, answer := range map[string]any{
		`NaN`:                       math.NaN(),
		`1970-01-01T00:00:00Z`:      time.Unix(0, 0).In(time.FixedZone("GMT", 0)),
		`[]`:                        []int(nil),
		`{"a":5}`:                   map[string]big.Int{"a": *big.NewInt(5)},
		`[5,5,"shown",1000,"YQ=="]`: []any{5.0, big.NewInt(5), shown(1), time.Microsecond, []byte("a")},
		`[{"Side":1},{"Side":1}]`:   []shape{job, job},
		`[[{"X":1,"Y":2},"~#"]]`:    map[point]string{{1, 2}: "~#"},
		`{"Time":"0001-01-01T00:00:00Z","Owner":"ann"}`: lease{Owner: "ann"},
	} {
		out.Reset()
		write(answer)
		same(t, out.String(), want)
	}
}
