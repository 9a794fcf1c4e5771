package main

import (
	"errors"
	"machine/coracle"
	"math"
	"slices"
	"time"
)

// A Shop stores its stock and orders in tables. An order that is not paid in time expires and releases its stock.
type Shop struct {
	Stock    coracle.Table[string, Stock] `json:"stock"`
	Orders   coracle.Table[int, Order]    `json:"orders" index:"customer"`
	Last     int                          `json:"last"`
	Charging []int                        `json:"charging"`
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

type Charge struct {
	Customer, Item string
	Order, Count   int
}

type Receipt struct {
	ID     int
	Answer coracle.Answer
}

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

// timeToRetry is how long an order remains reserved after a charge is declined.
const timeToRetry = 900 * time.Second

var errCount = errors.New("count must be positive")

func (s *Shop) Restock(d Delivery) (int, error) {
	if d.Count <= 0 {
		return 0, errCount
	}
	stock := s.Stock.Get(d.Item)
	if stock == nil {
		stock = s.Stock.Set(d.Item, Stock{})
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
	s.Orders.Set(s.Last, Order{ID: s.Last, Customer: r.Customer, Item: r.Item, Count: r.Count})
	coracle.After(coracle.Seconds(r.Seconds), s.Expire, OrderID{s.Last})
	return s.Last, nil
}

func (s *Shop) Checkout(o OrderID) error {
	order, err := s.unpaid(o.ID)
	if err != nil {
		return err
	}
	if slices.Contains(s.Charging, o.ID) {
		return errors.New("already being charged")
	}
	coracle.Cancel(s.Expire, o)
	s.Charging = append(s.Charging, o.ID)
	charge := Charge{Order: o.ID, Customer: order.Customer, Item: order.Item, Count: order.Count}
	// This needs a webhook: run `coracle dev --hook billing`, or
	// `coracle fsm link shop billing --url URL --secret-file FILE`.
	coracle.Send("billing", "charge", charge, coracle.Then(s.Charged, Receipt{ID: o.ID}))
	return nil
}

func (s *Shop) Charged(r Receipt) {
	switch order, err := s.unpaid(r.ID); {
	case err != nil:
		// The order was paid or removed in the meantime.
	case r.Answer.OK():
		s.markPaid(order)
	case r.Answer.NotApplied():
		s.endCharging(r.ID)
		coracle.After(timeToRetry, s.Expire, OrderID{r.ID})
		coracle.Emit("declined", r.ID)
	default:
		// The customer may have been charged. An operator must check, and call pay if so.
		coracle.Emit("unsettled", r.ID)
	}
}

func (s *Shop) Pay(o OrderID) error {
	order, err := s.unpaid(o.ID)
	if err == nil {
		s.markPaid(order)
	}
	return err
}

func (s *Shop) unpaid(id int) (*Order, error) {
	order := s.Orders.Get(id)
	if order == nil {
		return nil, errors.New("no such order")
	}
	if order.Paid {
		return nil, errors.New("already paid")
	}
	return order, nil
}

func (s *Shop) markPaid(order *Order) {
	order.Paid = true
	s.endCharging(order.ID)
	coracle.Cancel(s.Expire, OrderID{order.ID})
	coracle.Emit("paid", order.ID)
}

func (s *Shop) endCharging(id int) {
	s.Charging = slices.DeleteFunc(s.Charging, func(each int) bool { return each == id })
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
	s := &Shop{Charging: []int{}}
	coracle.Serve(s,
		coracle.Command(s.Restock).Doc("Adds to the stock of an item, and returns the new count."),
		coracle.Command(s.Reserve).Doc("Reserves stock for a time, and returns the order ID."),
		coracle.Command(s.Checkout).Doc("Charges for an order. Its expiry is suspended meanwhile."),
		coracle.Command(s.Pay).Doc("Marks an order as paid, so that it does not expire."),
		coracle.Timer(s.Expire),
		coracle.Timer(s.Charged),
		coracle.Query(s.Available),
		coracle.Query(s.OrdersOf).Doc("Lists the orders of a customer, after an id."),
		coracle.Query(s.Latest).Doc("Lists the newest orders."),
		coracle.Query(s.Stats),
		coracle.Event[int]("paid"),
		coracle.Event[int]("expired"),
		coracle.Event[int]("declined"),
		coracle.Event[int]("unsettled"),
	)
}
