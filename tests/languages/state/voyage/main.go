// Takes the state over from Python.
package main

import (
	"machine/coracle"
	"math"
	"math/big"
	"slices"
	"time"
)

type Job struct {
	Log string `json:"log"`
}

type Voyage struct {
	Floats  []float64         `json:"floats"`
	Big     *big.Int          `json:"big"`
	When    time.Time         `json:"when"`
	Raw     []byte            `json:"raw"`
	Tags    []string          `json:"tags"`
	Notes   map[string]string `json:"notes"`
	Cargo   any               `json:"cargo"`
	Jobs    map[string]*Job   `json:"jobs"`
	Waiting []*Job            `json:"waiting"`
}

type Verdict struct {
	Wrong []string `json:"wrong"`
	Log   string   `json:"log"`
}

func (v *Voyage) Apply(what string) (any, error) {
	if what == "part" {
		v.Jobs = map[string]*Job{}
	} else {
		v.Jobs["a"].Log += " go"
	}
	return nil, nil
}

func (v *Voyage) Query(string) (Verdict, error) {
	when := time.Date(2026, 12, 27, 8, 30, 0, 250e6, time.UTC)
	verdict := Verdict{[]string{}, v.Waiting[0].Log}
	for name, holds := range map[string]bool{
		"floats":   math.IsNaN(v.Floats[0]) && slices.Equal(v.Floats[1:], []float64{math.Inf(1), math.Inf(-1), 0.1}),
		"declared": v.Big.String() == "1267650600228229401496703205377" && v.When.Equal(when) && string(v.Raw) == "\x00\xff",
		"tags":     slices.Equal(v.Tags, []string{"oar"}),
		"notes":    v.Notes["~#ref"] == "only a key",
	} {
		if !holds {
			verdict.Wrong = append(verdict.Wrong, name)
		}
	}
	slices.Sort(verdict.Wrong)
	return verdict, nil
}

func main() { coracle.Run(&Voyage{}) }
