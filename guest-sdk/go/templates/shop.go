package main

import (
	"errors"
	"machine/coracle"
	"math"
)

// A Shop has its stock and its orders in tables. An order that is not paid in time gives its stock back.
type Shop struct {
	Stock  coracle.Table[string, Stock] `json:"stock"`
	Orders coracle.Table[int, Order]    `json:"orders" index:"customer"`
	Last   int                          `json:"last"`
}

type Stock struct {
	Count int `json:"count"`
}

type Order struct {
	ID       int    `json:"id"`
	Customer string `json:"customer"`
	Item     string `json:"item"`
	Count    int    `json:"count"`
	Paid     bool   `json:"paid"`
}

type Delivery struct {
	Item  string
	Count int
}

type Reservation struct {
	Customer, Item string
	Count          int
	Seconds        float64 `default:"900"`
}

type OrderID struct{ ID int }

type Page struct {
	Limit int `default:"20"`
}

type History struct {
	Customer string
	After    int `default:"0"`
	Page
}

type Stats struct {
	Items  int `json:"items"`
	Orders int `json:"orders"`
}

const maxPage = 100

var errCount = errors.New("count must be positive")

func (s *Shop) Restock(d Delivery) (int, error) {
	if d.Count <= 0 {
		return 0, errCount
	}
	stock := s.Stock.Get(d.Item)
	if stock == nil {
		stock = s.Stock.Put(d.Item, Stock{})
	}
	if d.Count > math.MaxInt32-stock.Count {
		return 0, errors.New("too much in stock")
	}
	stock.Count += d.Count
	return stock.Count, nil
}

func (s *Shop) Reserve(r Reservation) (int, error) {
	if r.Count <= 0 {
		return 0, errCount
	}
	stock := s.Stock.Get(r.Item)
	if stock == nil || stock.Count < r.Count {
		return 0, errors.New("not enough in stock")
	}
	stock.Count -= r.Count
	s.Last++
	s.Orders.Put(s.Last, Order{ID: s.Last, Customer: r.Customer, Item: r.Item, Count: r.Count})
	coracle.After(coracle.Seconds(r.Seconds), s.Expire, OrderID{s.Last})
	return s.Last, nil
}

func (s *Shop) Pay(o OrderID) error {
	order := s.Orders.Get(o.ID)
	if order == nil {
		return errors.New("no such order")
	}
	if order.Paid {
		return errors.New("already paid")
	}
	order.Paid = true
	coracle.Cancel(s.Expire, o)
	coracle.Emit("paid", o.ID)
	return nil
}

func (s *Shop) Expire(o OrderID) {
	if order := s.Orders.Get(o.ID); order != nil && !order.Paid {
		s.Stock.Get(order.Item).Count += order.Count
		s.Orders.Delete(o.ID)
		coracle.Emit("expired", o.ID)
	}
}

func (s *Shop) Available(a struct{ Item string }) int {
	if stock := s.Stock.Get(a.Item); stock != nil {
		return stock.Count
	}
	return 0
}

func (s *Shop) OrdersOf(h History) []Order {
	return s.Orders.By("customer", h.Customer).After(h.After).Limit(min(h.Limit, maxPage)).Rows()
}

func (s *Shop) Latest(p Page) []Order {
	return s.Orders.Scan().Reverse().Limit(min(p.Limit, maxPage)).Rows()
}

func (s *Shop) Stats() Stats { return Stats{s.Stock.Len(), s.Orders.Len()} }

func main() {
	s := &Shop{}
	coracle.Serve(s,
		coracle.Command(s.Restock).Doc("Adds to the stock of an item, and returns it."),
		coracle.Command(s.Reserve).ChecksFirst().Doc("Sets stock aside for some seconds, and returns the id of the order."),
		coracle.Command(s.Pay).ChecksFirst().Doc("Keeps an order from expiring."),
		coracle.Timer(s.Expire),
		coracle.Query(s.Available),
		coracle.Query(s.OrdersOf).Doc("Lists the orders of a customer, after an id."),
		coracle.Query(s.Latest).Doc("Lists the newest orders."),
		coracle.Query(s.Stats),
		coracle.Event[int]("paid"),
		coracle.Event[int]("expired"),
	)
}
