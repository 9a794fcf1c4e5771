package main

import (
	"machine/coracle"
	"math/rand"
)

// Counter is the template's, with a field that counts from the upgrade on, and one whose first value it needs.
type Counter struct {
	Total   int   `json:"total"`
	Calls   int   `json:"calls"`
	Factors []int `json:"factors"`
}

func (c *Counter) Apply(add int) (int, error) {
	c.Total += add * c.Factors[0]
	c.Calls++
	return rand.Int(), nil
}

func (c *Counter) Query(string) (int, error) { return c.Calls, nil }

func main() { coracle.Run(&Counter{Factors: []int{1}}) }
