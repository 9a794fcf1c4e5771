package main

import (
	"errors"
	"machine/coracle"
	"math"
	"math/big"
	"math/rand/v2"
	"net/url"
	"reflect"
	"time"
)

// Samples has a random value for each seed that it was given. A query makes them again, and compares.
type Samples struct {
	Open   bool `json:"open,omitempty"`
	BySeed map[uint64]*Sample
	Chain  *Link
}

// Sample has the types that JSON by itself would change.
type Sample struct {
	Lease   Lease
	Own     Own[int]
	Short   map[string]int
	Odd     float64
	ByPoint map[Point]time.Duration
	ByHour  map[time.Time]big.Int
	Jobs    []Job
	ByName  map[string]*Job
	Recent  []Job
	Any     []any
	Shape   Shape
	Home    *url.URL
	Unset   **int
}

type Lease struct {
	time.Time
	Owner string
}

// Own writes itself, though what it embeds could do so too.
type Own[T any] struct {
	time.Time
	cache T
}

func (o Own[T]) MarshalJSON() ([]byte, error) { return o.Time.MarshalJSON() }

func (o *Own[T]) UnmarshalJSON(text []byte) error { return o.Time.UnmarshalJSON(text) }

type Point struct{ X, Y int }

type Job struct {
	Size   int
	Sample *Sample
}

type Shape interface{ Area() int }

type Square struct{ Side int }

func (s Square) Area() int { return s.Side * s.Side }

type Link struct{ Next *Link }

// Order adds a sample, or makes the chain longer.
type Order struct {
	Seed  uint64
	Links int
}

func sample(seed uint64) *Sample {
	random := rand.New(rand.NewPCG(seed, 0))
	then := time.Unix(random.Int64N(1<<40), random.Int64N(1e9))
	large := new(big.Int).Lsh(big.NewInt(random.Int64()|1), random.UintN(100))
	s := &Sample{
		Lease:   Lease{then, "ann"},
		Own:     Own[int]{Time: time.Unix(random.Int64N(1<<32), 0).UTC()},
		Short:   map[string]int{"Gr\u00fcn"[:random.IntN(6)]: random.Int(), "~#ref": 0},
		Odd:     []float64{math.NaN(), math.Inf(-1), math.Copysign(0, -1), random.NormFloat64()}[random.IntN(4)],
		ByPoint: map[Point]time.Duration{{random.Int(), 1}: time.Duration(random.Int64())},
		ByHour:  map[time.Time]big.Int{then.Truncate(time.Hour): *large},
		Shape:   Square{random.IntN(9)},
		Home:    &url.URL{Scheme: "file", Path: "/a"},
		Unset:   new(*int),
	}
	for range 1 + random.IntN(4) {
		s.Jobs = append(s.Jobs, Job{random.Int(), s})
	}
	s.ByName, s.Recent = map[string]*Job{"first": &s.Jobs[0]}, s.Jobs[len(s.Jobs)-1:]
	s.Any = []any{random.Int(), float64(random.IntN(9)), random.Uint32(), then, large, &Square{2}, []string{}, map[string]any{"job": &s.Jobs[0]}}
	return s
}

func (s *Samples) Apply(order Order) (any, error) {
	s.Open, s.BySeed[order.Seed] = false, sample(order.Seed)
	for range order.Links {
		s.Chain = &Link{s.Chain}
	}
	return nil, nil
}

// Query answers how many samples and links there are, if all are as they were made.
func (s *Samples) Query(string) ([]int, error) {
	for seed, kept := range s.BySeed {
		made := sample(seed)
		odd, bits := kept.Odd, math.Float64bits
		same := bits(odd) == bits(made.Odd)
		kept.Odd, made.Odd = 0, 0
		same = same && reflect.DeepEqual(kept, made)
		kept.Odd = odd
		shared := kept.ByName["first"] == &kept.Jobs[0] && &kept.Recent[0] == &kept.Jobs[len(kept.Jobs)-1] && kept.Jobs[0].Sample == kept
		if s.Open || !same || !shared {
			return nil, errors.New("a sample has changed")
		}
	}
	links := 0
	for link := s.Chain; link != nil; link = link.Next {
		links++
	}
	return []int{len(s.BySeed), links}, nil
}

func main() {
	coracle.Register[Square]()
	coracle.Hook((*url.URL).String, func(u *url.URL, text string) error { return u.UnmarshalBinary([]byte(text)) })
	coracle.Run(&Samples{Open: true, BySeed: map[uint64]*Sample{}})
}
