package main

import (
	"machine/coracle"
	"math/rand"
	"time"
)

// Packages for ids seed their generators in these two ways.
var (
	byClock  = rand.New(rand.NewSource(time.Now().UnixNano()))
	byChance = rand.New(rand.NewSource(rand.Int63()))
)

type Dealer struct{}

func (*Dealer) Apply(string) ([2]int64, error) {
	return [2]int64{byClock.Int63(), byChance.Int63()}, nil
}

func (*Dealer) Query(string) (any, error) { return nil, nil }

func main() { coracle.Run(&Dealer{}) }
