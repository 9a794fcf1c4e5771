// Passes a value along each path of the matrix. See ../README.md.
package main

import (
	"machine/coracle"
	"math/big"
	"time"
)

type Colour string

type Line struct {
	Sku   string `json:"sku"`
	Count int    `json:"count"`
}

// Sample has no tags, because Go has no type for sets.
type Sample struct {
	Text     *string        `json:"text,omitzero"`
	Flag     *bool          `json:"flag,omitzero"`
	Integer  *int64         `json:"integer,omitzero"`
	Big      *big.Int       `json:"big,omitzero"`
	Real     *float64       `json:"real,omitzero"`
	Blob     []byte         `json:"blob,omitzero"`
	Time     *time.Time     `json:"time,omitzero"`
	Instant  *time.Time     `json:"instant,omitzero"`
	Duration *time.Duration `json:"duration,omitzero"`
	Day      *string        `json:"day,omitzero"`
	Amount   *big.Float     `json:"amount,omitzero"`
	UUID     *string        `json:"uuid,omitzero"`
	Colour   *Colour        `json:"colour,omitzero"`
	Reals    []float64      `json:"reals,omitzero"`
	Pair     *[2]int        `json:"pair,omitzero"`
	Counts   map[string]int `json:"counts,omitzero"`
	Names    map[int]string `json:"names,omitzero"`
	Line     *Line          `json:"line,omitzero"`

	Buffer []byte                `json:"buffer,omitzero"`
	Waits  map[time.Duration]int `json:"waits,omitzero"`
}

type Values struct {
	Rows coracle.Table[int, Sample] `json:"rows"`
}

type Args struct{ Value Sample }

type ScheduleArgs struct {
	Value   Sample
	Seconds float64
}

type ForwardArgs struct {
	Value Sample
	Link  string
}

type AnsweredArgs struct {
	Value  Sample
	Answer coracle.Answer
}

func (v *Values) Echo(args Args) Sample {
	coracle.Emit("value/echo", args.Value)
	return args.Value
}

func (v *Values) Store(args Args) { v.Rows.Put(1, args.Value) }

func (v *Values) Load() Sample { return *v.Rows.Get(1) }

func (v *Values) Schedule(args ScheduleArgs) {
	coracle.After(coracle.Seconds(args.Seconds), v.Ring, Args{args.Value})
}

func (v *Values) Unschedule(args Args) { coracle.Cancel(v.Ring, args) }

func (v *Values) Ring(args Args) { coracle.Emit("value/timer", args.Value) }

func (v *Values) Forward(args ForwardArgs) {
	coracle.Send(args.Link, "echo", Args{args.Value}, coracle.Then(v.Answered, AnsweredArgs{Value: args.Value}))
}

func (v *Values) Answered(args AnsweredArgs) {
	coracle.Emit("value/callback", args.Value)
	var result Sample
	if !args.Answer.OK() {
		coracle.Emit("refused", args.Answer.Reason)
	} else if err := args.Answer.DecodeResult(&result); err != nil {
		coracle.Emit("refused", err.Error())
	} else {
		coracle.Emit("value/answer", result)
	}
}

func main() {
	v := &Values{}
	coracle.Enum[Colour]("red", "green")
	coracle.Serve(v,
		coracle.Command(v.Echo), coracle.Command(v.Store), coracle.Command(v.Load),
		coracle.Command(v.Schedule), coracle.Command(v.Unschedule), coracle.Timer(v.Ring),
		coracle.Command(v.Forward), coracle.Timer(v.Answered),
		coracle.Event[Sample]("value/"), coracle.Event[string]("refused"),
	)
}
