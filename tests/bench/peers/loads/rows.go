//go:build !etcd

package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"time"
)

const rangeRows = 20

// span names rows of the plugin rows.
type span struct {
	Table string `json:"table"`
	From  int    `json:"from"`
	Count int    `json:"count"`
	Bytes int    `json:"bytes"`
}

func init() {
	loads["updates"] = atRandom(func(m machine, row span) { must(m.Command(ctx, "fill", row, nil)) })
	loads["reads"] = atRandom(func(m machine, row span) {
		var value string
		must(m.Query(ctx, "get", map[string]string{"table": row.Table, "key": row.key()}, &value))
		expect(len(value), row.Bytes)
	})
	loads["ranges"] = atRandom(func(m machine, row span) {
		var keys []string
		scan := map[string]any{"table": row.Table, "start": row.key(), "end": "", "reverse": false, "most": rangeRows}
		must(m.Query(ctx, "keys", scan, &keys))
		expect(len(keys), rangeRows)
	})
}

func (s span) key() string { return fmt.Sprintf("%010d", s.From) }

func expect(found, wanted int) {
	if found != wanted {
		check(fmt.Errorf("want %d, not %d", wanted, found))
	}
}

// atRandom makes a load of requests to the table t, whose size is in the variables ROWS and BYTES.
func atRandom(request func(machine, span)) func(int, time.Duration) float64 {
	return func(inFlight int, length time.Duration) float64 {
		m, rows, bytes := open(), must(strconv.Atoi(os.Getenv("ROWS"))), must(strconv.Atoi(os.Getenv("BYTES")))
		return rate(inFlight, length, func(int64) { request(m, span{"t", rand.IntN(rows - rangeRows), 1, bytes}) })
	}
}
