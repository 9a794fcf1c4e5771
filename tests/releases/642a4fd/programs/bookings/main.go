// A machine written against the Go SDK of 0.3.0. This file never changes.
//
// It stores values of several types in rows, indexes, timer arguments and messages.
package main

import (
	"iter"
	"machine/coracle"
	"slices"
	"time"
)

const lifetime = 3_000_000_000 * time.Second

type Fare string

type Place struct {
	Hall string
	Seat int
}

type Booking struct {
	Code  string    `json:"code"`
	Fare  Fare      `json:"fare"`
	At    time.Time `json:"at"`
	Price float64   `json:"price"`
}

type Request struct {
	Place
	Booking
}

type Entry struct {
	Place
	Booking Booking
}

type Receipt struct {
	Entry
	Answer coracle.Answer
}

type Bookings struct {
	Bookings  coracle.Table[Place, Booking] `json:"bookings" index:"fare at" unique:"code"`
	Confirmed []int                         `json:"confirmed"`
}

func seats(rows iter.Seq2[Place, *Booking]) []int {
	found := []int{}
	for place := range rows {
		found = append(found, place.Seat)
	}
	return found
}

func (b *Bookings) Book(r Request) {
	entry := Entry{r.Place, r.Booking}
	b.Bookings.Put(r.Place, r.Booking)
	coracle.After(lifetime, b.Expire, entry)
	coracle.Send("audit", "matches", entry, coracle.Then(b.Audited, Receipt{Entry: entry}))
}

func (b *Bookings) Release(p Place) {
	coracle.Cancel(b.Expire, Entry{p, *b.Bookings.Get(p)})
	b.Bookings.Delete(p)
}

func (b *Bookings) Matches(e Entry) bool {
	stored, given := *b.Bookings.Get(e.Place), e.Booking
	stored.At, given.At = stored.At.UTC(), given.At.UTC()
	return stored == given
}

func (b *Bookings) Audited(r Receipt) {
	if string(r.Answer.Result) == "true" && b.Matches(r.Entry) {
		b.Confirmed = append(b.Confirmed, r.Seat)
		slices.Sort(b.Confirmed)
	}
}

func (b *Bookings) Expire(e Entry) {
	if b.Matches(e) {
		b.Bookings.Delete(e.Place)
	}
}

func (b *Bookings) InHall(a struct{ Hall string }) []int {
	return seats(b.Bookings.Scan(a.Hall).All())
}

func (b *Bookings) WithCode(a struct{ Code string }) []int {
	return seats(b.Bookings.By("code", a.Code).All())
}

func (b *Bookings) WithFare(a struct{ Fare Fare }) []int {
	return seats(b.Bookings.By("fare", a.Fare).All())
}

func (b *Bookings) Since(a struct{ At time.Time }) []int {
	return seats(b.Bookings.By("at").From(a.At).All())
}

func (b *Bookings) ConfirmedSeats() []int { return b.Confirmed }

func main() {
	coracle.Enum(Fare("full"), Fare("child"))
	b := &Bookings{Confirmed: []int{}}
	coracle.Serve(b,
		coracle.Command(b.Book),
		coracle.Command(b.Release),
		coracle.Command(b.Matches),
		coracle.Timer(b.Audited),
		coracle.Timer(b.Expire),
		coracle.Query(b.InHall),
		coracle.Query(b.WithCode),
		coracle.Query(b.WithFare),
		coracle.Query(b.Since),
		coracle.Query(b.ConfirmedSeats),
	)
}
