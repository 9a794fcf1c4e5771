// A migration that reads the data named by the setting `input`. ../../README.md explains the markers.
package main

import (
	"machine/coracle"
	"time"
)

// The machine is in this variable only if the migration reads the state.
var shop *Shop

var shops = map[string]*Shop{}

var copiedFee = 8

type Row struct {
	Value int   `json:"value"`
	Time  int64 `json:"time"`
}

func (r *Row) Migrate(old *coracle.Old) error {
	r.Value, r.Time = shop.Expected(), time.Now().UnixMilli()
	return nil
}

type Shop struct {
	Orders coracle.Table[int, Row] `json:"orders"` // only 1
	// in 23: Orders coracle.Table[int, Row] `json:"orders" version:"2"`
	Fee int `json:"fee"`
}

// in 3: func (s *Shop) Migrate(*coracle.Old) error { copiedFee = s.Fee; return nil }

func (s *Shop) Add() {
	for range 50 {
		s.Orders.Set(s.Orders.Len(), Row{})
	}
}

func (s *Shop) Change() {
	s.Fee++ // only 1
}

func (s *Shop) Rows() []Row { return s.Orders.Scan().Rows() }

func (*Shop) Expected() int {
	if s := shops["map"]; s != nil {
		return s.Fee
	}
	if shop == nil {
		return copiedFee
	}
	return shop.Fee
}

func main() {
	s := &Shop{}
	// in 2: if coracle.Config("input") == "map" { shops["map"] = s }
	// in 3: if coracle.Config("input") == "state" { shop = s }
	coracle.Serve(s, coracle.Command(s.Add), coracle.Command(s.Change), coracle.Query(s.Rows), coracle.Query(s.Expected))
}
