// A program written against the Go library and a generated client of 0.4.0. This file never changes.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	coracle "coracle.dev/client"
	"coracle.dev/released/depot"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	client := must(coracle.Connect(coracle.Options{Timeout: time.Minute}))
	defer client.Close()
	fsm := depot.New(client)
	batch, key := depot.AddArgs{Count: 402}, coracle.WithIdempotencyKey("once")
	fmt.Println(must(fsm.Add(ctx, batch, key)), must(fsm.Add(ctx, batch, key)))
	ids := must(fsm.BoundFor(ctx, depot.BoundForArgs{Town: "town-1"}))
	fmt.Println(ids[0], ids[1])
	for _, args := range []depot.ParcelArgs{{Id: 401}, {Id: 402}} {
		if parcel := must(fsm.Parcel(ctx, args)); parcel != nil {
			fmt.Println(parcel.Town, parcel.Grams)
		} else {
			fmt.Println("no parcel")
		}
	}
	if err := fsm.Label(ctx, depot.LabelArgs{Hall: "east", Level: 1, Label: "top"}); err != nil {
		log.Fatal(err)
	}
	fmt.Println(must(fsm.ShelvesIn(ctx, depot.ShelvesInArgs{Hall: "east"}))[0].Label)
}
