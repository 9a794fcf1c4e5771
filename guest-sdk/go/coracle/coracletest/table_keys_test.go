package coracletest

// Text prefixes, and UUIDs, dates, times and enums in keys and indexes.

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"machine/coracle"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// UUID has the name, the layout and the text of the common UUID packages.
type UUID [16]byte

func (id UUID) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:]), nil
}

func (id *UUID) UnmarshalText(text []byte) error {
	_, err := hex.Decode(id[:], []byte(strings.ReplaceAll(string(text), "-", "")))
	return err
}

type calendarDate struct{ time.Time }

func (d calendarDate) MarshalJSON() ([]byte, error) { return json.Marshal(d.Format(time.DateOnly)) }

func (d *calendarDate) UnmarshalJSON(text []byte) (err error) {
	d.Time, err = time.Parse(`"2006-01-02"`, string(text))
	return err
}

type invoiceStatus string

func init() { coracle.Enum[invoiceStatus]("sent", "paid", "paid late") }

func withKeys[K any](t *testing.T, keys []K, check func(*coracle.Table[K, int])) *Harness {
	h := New(t, serving[plain[K, int]]())
	change(h, func(s *plain[K, int]) {
		for _, key := range slices.Backward(keys) {
			s.Rows.Set(key, 0)
		}
	})
	h.Restore()
	change(h, func(s *plain[K, int]) { check(&s.Rows) })
	return h
}

func TestAnUpgradeMustNotReorderTheFieldsOfAKey(t *testing.T) {
	type debt struct{ From, To int }
	type reordered struct{ To, From int }
	type renamed struct{ Lender, To int }
	h := withKeys(t, []debt{{1, 2}}, func(*coracle.Table[debt, int]) {})

	failsWith(t, h.Upgrade(serving[plain[reordered, int]]()), "its key has the fields [From To]")

	h.must(h.Upgrade(serving[plain[renamed, int]]()))
	change(h, func(s *plain[renamed, int]) {
		same(t, keysOf(s.Rows.Scan()), []renamed{{1, 2}})
		s.Rows.Clear()
	})
	h.must(h.Upgrade(serving[plain[reordered, int]]()))
}

func wordsByLine(t *testing.T, path string) (lines [][]string) {
	text, err := os.ReadFile("../../../" + path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		lines = append(lines, strings.Fields(line))
	}
	return lines
}

func TestAPrefixMatchesTheStartOfAStringOrBytesKey(t *testing.T) {
	names := []string{"", "a", "a\x00", "a\x00b", "a\x01", "user", "user:", "user:1", "user:\U0010ffff", "user;"}
	withKeys(t, names, func(rows *coracle.Table[string, int]) {
		for _, prefix := range append(names, "us") {
			differs := func(name string) bool { return !strings.HasPrefix(name, prefix) }
			same(t, keysOf(rows.Scan(prefix)), slices.DeleteFunc(slices.Clone(names), differs))
		}
		same(t, keysOf(rows.Scan("user:").After("user:").Limit(1)), []string{"user:1"})
		same(t, keysOf(rows.Scan("user:").After("user:1").Reverse()), []string{"user:"})
	})
	blobs := [][]byte{{0}, {0, 255}, {1}, {255}, {255, 255}}
	withKeys(t, blobs, func(rows *coracle.Table[[]byte, int]) {
		same(t, keysOf(rows.Scan(blobs[0])), blobs[:2])
		same(t, keysOf(rows.Scan(blobs[3])), blobs[3:])
	})
}

func TestAnEnumSortsByValueAndMatchesAsAWhole(t *testing.T) {
	all := []invoiceStatus{"paid", "paid late", "sent"}
	withKeys(t, all, func(rows *coracle.Table[invoiceStatus, int]) {
		same(t, keysOf(rows.Scan()), all)
		same(t, keysOf(rows.Scan(all[0])), all[:1])
	})
}

type keyPair[K any] struct {
	Group int
	Value K
}

type valueRow[K any] struct{ N K }

func checkTypedKeys[K any](t *testing.T, name, kind string, equal func(K, K) bool) {
	var keys []K
	var stored []string
	for _, words := range wordsByLine(t, "typed-keys.txt") {
		if words[0] == name {
			var key K
			same(t, json.Unmarshal([]byte(strconv.Quote(words[1])), &key), nil)
			keys, stored = append(keys, key), append(stored, "\x07"+words[2]+"\x00\x01")
		}
	}
	h := withKeys(t, keys, func(rows *coracle.Table[K, int]) {
		same(t, slices.EqualFunc(keysOf(rows.Scan()), keys, equal), true)
		same(t, slices.EqualFunc(keysOf(rows.Scan().After(keys[0])), keys[1:], equal), true)
	})
	for _, key := range stored {
		same(t, h.world.Store.Get("Rows", key) != nil, true)
	}
	same(t, strings.Contains(string(h.world.Store.Get(".catalog", "Rows")), `"key":["`+kind+`"]`), true)

	pairs := []keyPair[K]{{1, keys[0]}, {1, keys[1]}, {2, keys[0]}}
	withKeys(t, pairs, func(rows *coracle.Table[keyPair[K], int]) {
		for _, found := range [][]keyPair[K]{keysOf(rows.Scan(1).From(keys[1])), keysOf(rows.Scan(1).After(pairs[0]))} {
			same(t, len(found) == 1 && equal(found[0].Value, keys[1]), true)
		}
	})
	change(New(t, serving[indexed[valueRow[K]]]()), func(s *indexed[valueRow[K]]) {
		for at, key := range keys {
			s.Rows.Set(-at, valueRow[K]{key})
		}
		same(t, keysOf(s.Rows.By("N").From(keys[1]).Limit(2)), []int{-1, -2})
	})
}

func TestTypedKeysAreThoseOfAllSDKs(t *testing.T) {
	checkTypedKeys(t, "instant", "instant", time.Time.Equal)
	checkTypedKeys(t, "date", "string", func(a, b calendarDate) bool { return a == b })
	checkTypedKeys(t, "uuid", "string", func(a, b UUID) bool { return a == b })
}

func TestATimeKeyCanHaveAnyYear(t *testing.T) {
	var times []time.Time
	for _, year := range []int{-14, -4, 0, 9999, 10000} {
		times = append(times, time.Date(year, 1, 2, 3, 4, 5, 6, time.UTC))
	}
	h := withKeys(t, times, func(rows *coracle.Table[time.Time, int]) { same(t, keysOf(rows.Scan()), times) })
	err := try(h, "do", func(s *plain[time.Time, int]) { s.Rows.Scan().From("2026").First() })
	failsWith(t, err, "got a string")
}

func TestAMapWithTimeKeysBecomesATable(t *testing.T) {
	type former struct{ Rows map[time.Time]int }
	h, noon := New(t, serving[former]()), time.Date(2026, 1, 1, 12, 0, 0, 0, time.FixedZone("", 3600))
	change(h, func(s *former) { s.Rows = map[time.Time]int{noon: 7, noon.UTC(): 8} })
	failsWith(t, h.Upgrade(serving[plain[time.Time, int]]()), "twice")
	change(h, func(s *former) { s.Rows = map[time.Time]int{noon: 7} })
	h.must(h.Upgrade(serving[plain[time.Time, int]]()))
	change(h, func(s *plain[time.Time, int]) { same(t, *s.Rows.Get(noon.UTC()), 7) })
}

// Put keeps the pointer of a row, and programs written for 0.3.0 depend on that.
func TestATransferToTheSameAccountKeepsItsBalance(t *testing.T) {
	withKeys(t, []string{"ann"}, func(balances *coracle.Table[string, int]) {
		from, to := balances.Get("ann"), balances.Get("ann")
		balances.Put("ann", *from-5)
		balances.Put("ann", *to+5)
		same(t, *balances.Get("ann"), 0)
	})
}

type invoiceRow struct {
	ID     UUID
	Due    calendarDate
	Sent   *time.Time
	Status invoiceStatus
}

type invoiceBook struct {
	Rows coracle.Table[UUID, invoiceRow] `index:"Status,Due Sent" unique:"ID"`
}

func addInvoices(s *invoiceBook) {
	for _, number := range []byte{1, 2} {
		sent := time.Date(2026, 1, int(number), 0, 0, 0, 0, time.UTC)
		s.Rows.Set(UUID{number}, invoiceRow{UUID{number}, calendarDate{sent}, &sent, "paid"})
	}
}

func TestAnIndexFindsADateByMidnightAndAUUIDByItsText(t *testing.T) {
	change(New(t, serving[invoiceBook]()), func(s *invoiceBook) {
		addInvoices(s)
		midnight := s.Rows.Get(UUID{2}).Due.Time
		same(t, keysOf(s.Rows.By("Status,Due", "paid").From(midnight)), []UUID{{2}})
		same(t, keysOf(s.Rows.By("Status,Due", "paid").Below(midnight.Add(1))), []UUID{{1}, {2}})
		s.Rows.Get(UUID{1}).ID = UUID{0xab}
		same(t, keysOf(s.Rows.By("ID", "AB000000-0000-0000-0000-000000000000")), []UUID{{1}})
	})
}

func TestAMalformedDateIsNotABound(t *testing.T) {
	h := New(t, serving[invoiceBook]())
	change(h, addInvoices)
	for _, text := range []string{"2026-1-2", "01/02/2026", "20260102", "today"} {
		failsWith(t, try(h, "do", func(s *invoiceBook) { s.Rows.By("Sent").From(text).First() }), "the bound")
		err := try(h, "do", func(s *invoiceBook) { s.Rows.By("Status,Due", "paid").Below(text).First() })
		failsWith(t, err, "the bound")
	}
	change(h, func(s *invoiceBook) {
		same(t, keysOf(s.Rows.By("Sent").From("2026-01-02T01:00:00+01:00").Below("2026-01~")), []UUID{{2}})
		same(t, keysOf(s.Rows.By("Status,Due", "paid").From("2026-01-01 10:00").Below("2027")), []UUID{{2}})
	})
}

func TestTheUUIDKeysOfRelease030AreConverted(t *testing.T) {
	h, lines := New(t, serving[invoiceBook]()), wordsByLine(t, "tables-0.3.0/go.txt")
	unhex := func(words ...string) string {
		data, _ := hex.DecodeString(strings.Join(words, ""))
		return string(data)
	}
	h.world.Store.Begin(true)
	for _, words := range lines {
		layout, _ := strconv.Atoi(words[2])
		h.world.Store.Put(words[0], unhex(words[1]), uint32(layout), []byte(unhex(words[3:]...)))
	}
	h.Restore()
	change(h, func(s *invoiceBook) {
		same(t, keysOf(s.Rows.By("Sent", s.Rows.Get(UUID{2}).Sent)), []UUID{{2}})
		same(t, keysOf(s.Rows.Scan().After(UUID{1})), []UUID{{2}})
	})
	fresh := New(t, serving[invoiceBook]())
	change(fresh, addInvoices)
	for _, index := range []string{"Rows.Status,Due", "Rows.Sent", "Rows.ID"} {
		same(t, h.world.Store.Scan(index, "", "", false, 9), fresh.world.Store.Scan(index, "", "", false, 9))
	}
	rows := string(h.world.Store.Scan("Rows", "", "", false, 9))
	for _, words := range lines {
		same(t, words[0] != "Rows" || strings.Contains(rows, unhex(words[3:]...)), true)
	}
}
