package main

import "machine/coracle"

// Shop is the build that shop_after.go takes over from.
type Shop struct {
	Items  []string `json:"items"`
	Price  string   `json:"price"`
	Visits int      `json:"visits"`
}

func (s *Shop) Apply(item string) (int, error) {
	s.Items = append(s.Items, item)
	s.Visits++
	return len(s.Items), nil
}

func (s *Shop) Query(string) (*Shop, error) { return s, nil }

func main() { coracle.Run(&Shop{Price: "250"}) }
