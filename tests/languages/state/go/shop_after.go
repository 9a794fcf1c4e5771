package main

import (
	"machine/coracle"
	"strconv"
)

// Shop is the new state. The old version had "items", "visits", and a "price" of type string.
type Shop struct {
	Goods []string `json:"goods"`
	Price int      `json:"price"`
}

func (s *Shop) Migrate(old *coracle.Old) (err error) {
	old.Take("items", &s.Goods)
	old.Drop("visits")
	var price string
	if old.Take("price", &price) {
		s.Price, err = strconv.Atoi(price)
	}
	return err
}

// Delivery is a command whose unknown fields are ignored.
type Delivery struct {
	coracle.AllowUnknownFields
	Good string
}

func (s *Shop) Apply(d Delivery) (int, error) {
	s.Goods = append(s.Goods, d.Good)
	return len(s.Goods), nil
}

func (s *Shop) Query(string) (*Shop, error) { return s, nil }

func main() { coracle.Run(&Shop{}) }
