package coracletest

// Pages of rows, and rows without references, which have faster paths.

import (
	"machine/coracle"
	"math"
	"reflect"
	"strings"
	"testing"
)

type parcel struct {
	Town, Note string
	Weight     float64
}

type postOffice struct {
	Parcels coracle.Table[int, parcel] `index:"Town"`
}

func TestRowsInAQueryAreThoseOfALoop(t *testing.T) {
	h := New(t, serving[postOffice]())
	change(h, func(o *postOffice) {
		for id := range 1500 {
			// An infinite weight gives the row a mark, and long notes end a page early.
			row := o.Parcels.Set(id, parcel{Town: strings.Repeat("\x00", id%3), Weight: 1 / float64(id%7)})
			if id%200 == 0 {
				row.Note = strings.Repeat("n", 400_000)
			}
		}
	})
	for _, limit := range []int{-1, 0, 1, 20, 1024, 1025, math.MaxInt} {
		for kind := range 4 {
			h.must(try(h, "ask", func(o *postOffice) {
				p := &o.Parcels
				ranges := []coracle.Range[int, parcel]{
					p.Scan(), p.By("Town").Reverse(), p.By("Town", "\x00").After(700), p.By("Town", "none"),
				}
				copies := ranges[kind].Limit(limit).Rows()
				var rows []parcel
				for _, row := range ranges[kind].Limit(limit).All() {
					rows = append(rows, *row)
				}
				if !reflect.DeepEqual(copies, rows) {
					t.Errorf("range %d, limit %d: %d copies differ from %d rows", kind, limit, len(copies), len(rows))
				}
			}))
		}
	}
}

func TestAFlatRowIsStoredWhenItReturnsToItsFirstValue(t *testing.T) {
	h, first := New(t, serving[postOffice]()), parcel{Weight: 1}
	change(h, func(o *postOffice) { o.Parcels.Set(1, first) })
	change(h, func(o *postOffice) {
		o.Parcels.Delete(1)
		row := o.Parcels.Set(1, parcel{Weight: 2})
		o.Parcels.Len()
		*row = first
	})
	change(h, func(o *postOffice) {
		stored := *o.Parcels.Get(1)
		o.Parcels.Delete(1)
		o.Parcels.Set(1, stored)
	})
	change(h, func(o *postOffice) {
		if rows := o.Parcels.By("Town").Rows(); len(rows) != 1 || rows[0] != first {
			t.Errorf("got %v", rows)
		}
	})
	failsWith(t, try(h, "ask", func(o *postOffice) { o.Parcels.Get(1).Weight++ }), "a query cannot change")
}
