package main

import (
	"fmt"
	"machine/coracle"
	"math/rand"
)

type Witness struct{}

func (*Witness) Apply(key string) (string, error) {
	if coracle.Client() != coracle.Caller() {
		panic("the former name has another caller")
	}
	return fmt.Sprintf("%s %s %t", coracle.Config(key), coracle.Caller(), rand.Int() != rand.Int()), nil
}

func (*Witness) Query(string) (any, error) { return nil, nil }

func main() { coracle.Run(&Witness{}) }
