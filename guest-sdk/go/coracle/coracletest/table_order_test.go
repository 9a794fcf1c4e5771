package coracletest

// The order of indexed fields whose types marshal themselves.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"machine/coracle"
	"math/big"
	"net/netip"
	"slices"
	"strconv"
	"testing"
	"time"
)

type severity int

var severityNames = []string{"unset", "low", "medium", "high"}

func (s severity) MarshalText() ([]byte, error) { return []byte(severityNames[s]), nil }

func (s *severity) UnmarshalText(text []byte) error {
	if *s = severity(slices.Index(severityNames, string(text))); *s < 1 {
		return fmt.Errorf("unknown severity %q", text)
	}
	return nil
}

// checkIndexOrder stores ascending values under descending keys.
func checkIndexOrder[V any](t *testing.T, first, second, third V) *Harness {
	t.Helper()
	h := New(t, serving[indexed[valueRow[V]]]())
	change(h, func(s *indexed[valueRow[V]]) {
		for at, value := range []V{third, second, first} {
			s.Rows.Set(at, valueRow[V]{value})
		}
	})
	change(h, func(s *indexed[valueRow[V]]) {
		same(t, keysOf(s.Rows.By("N")), []int{2, 1, 0})
		same(t, keysOf(s.Rows.By("N").From(second)), []int{1, 0})
		same(t, keysOf(s.Rows.By("N", &second)), []int{1})
	})
	return h
}

func TestAnIntegerEnumHasTheSameOrderInKeysAndIndexes(t *testing.T) {
	type state = indexed[valueRow[severity]]
	all := []severity{1, 2, 3}
	withKeys(t, all, func(rows *coracle.Table[severity, int]) { same(t, keysOf(rows.Scan()), all) })
	checkIndexOrder(t, nil, &all[1], &all[2])
	h := checkIndexOrder[severity](t, 1, 2, 3)
	change(h, func(s *state) {
		same(t, keysOf(s.Rows.By("N", "high")), []int{0})
		same(t, keysOf(s.Rows.By("N").From("medium").Below(3)), []int{1})
		same(t, len(keysOf(s.Rows.By("N", "urgent"))), 0)
	})
	failsWith(t, try(h, "ask", func(s *state) { s.Rows.By("N").From("urgent").First() }), "the bound")
}

func TestAnIndexOrdersDecimalsByValue(t *testing.T) {
	var ascending []*big.Float
	for _, text := range []string{
		"-Inf", "-1e30", "-10", "-9", "-1.55", "-1.5", "-1", "-1e-9", "0", "1e-9", "0.5", "1", "1.5", "9", "1e30", "Inf",
	} {
		number, _ := new(big.Float).SetString(text)
		ascending = append(ascending, number)
	}
	for at := range len(ascending) - 2 {
		checkIndexOrder(t, ascending[at], ascending[at+1], ascending[at+2])
	}
	h := checkIndexOrder(t, nil, big.NewFloat(9), big.NewFloat(10))
	change(h, func(s *indexed[valueRow[*big.Float]]) {
		same(t, keysOf(s.Rows.By("N", "9.00")), []int{1})
		same(t, keysOf(s.Rows.By("N").From("9.5").Below(100)), []int{0})
	})
}

// A price keeps its number of decimals, as the types of decimal libraries do.
type price struct {
	amount float64
	scale  int
}

func (p price) MarshalText() ([]byte, error) {
	return strconv.AppendFloat(nil, p.amount, 'f', p.scale, 64), nil
}

func (p *price) UnmarshalText(text []byte) (err error) {
	_, fraction, _ := bytes.Cut(text, []byte("."))
	p.scale = len(fraction)
	p.amount, err = strconv.ParseFloat(string(text), 64)
	return err
}

func TestAnIndexOrdersCustomDecimalsByValue(t *testing.T) {
	h := checkIndexOrder(t, price{1.5, 2}, price{9, 0}, price{10, 1})
	change(h, func(s *indexed[valueRow[price]]) { same(t, keysOf(s.Rows.By("N", price{1.5, 1})), []int{2}) })
	change(h, func(s *indexed[valueRow[price]]) { same(t, keysOf(s.Rows.By("N").Below("~")), []int{2, 1, 0}) })
	checkIndexOrder[address](t, "1.5", "1.50", "10")
}

type tenths struct{ amount float64 }

func (n tenths) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "%.1f", n.amount), nil }

func (n *tenths) UnmarshalText(text []byte) (err error) {
	n.amount, err = strconv.ParseFloat(string(text), 64)
	return err
}

// A quotedInteger is written as a string, as integers of more than 64 bits usually are.
type quotedInteger struct{ value int64 }

func (n quotedInteger) MarshalText() ([]byte, error) { return fmt.Append(nil, n.value), nil }

func (n *quotedInteger) UnmarshalText(text []byte) (err error) {
	n.value, err = strconv.ParseInt(string(text), 10, 64)
	return err
}

type hexadecimal struct{ value int64 }

func (n hexadecimal) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "%x", n.value), nil }

func (n *hexadecimal) UnmarshalText(text []byte) (err error) {
	n.value, err = strconv.ParseInt(string(text), 16, 64)
	return err
}

type release struct{ major, minor int }

func (r release) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%d.%d", r.major, r.minor), nil
}

func (r *release) UnmarshalText(text []byte) error {
	_, err := fmt.Sscanf(string(text), "%d.%d", &r.major, &r.minor)
	return err
}

func TestAnIndexOrdersNumbersWithFewDecimalsByValue(t *testing.T) {
	checkIndexOrder(t, tenths{-2.5}, tenths{9.5}, tenths{10})
	checkIndexOrder(t, quotedInteger{-10}, quotedInteger{9}, quotedInteger{10})
}

func TestAnIndexKeepsTextsApartThatOnlyResembleDecimals(t *testing.T) {
	checkIndexOrder(t, hexadecimal{0x100}, hexadecimal{0x1e2}, hexadecimal{0x2})
	checkIndexOrder(t, release{1, 1}, release{1, 10}, release{1, 2})
}

func TestAnIndexOrdersBytesByValue(t *testing.T) {
	h := checkIndexOrder(t, []byte{0}, []byte{0xd0}, []byte{0xff})
	change(h, func(s *indexed[valueRow[[]byte]]) { same(t, keysOf(s.Rows.By("N", "/w==")), []int{0}) })
}

func TestAddressesAndFractionsArePagedInTextOrder(t *testing.T) {
	checkIndexOrder(t, netip.MustParseAddr("::1"), netip.MustParseAddr("::10"), netip.MustParseAddr("::9"))
	checkIndexOrder(t, big.NewRat(1, 2), big.NewRat(1, 3), big.NewRat(2, 3))
}

type mailTime struct{ time.Time }

func (m mailTime) MarshalJSON() ([]byte, error) { return json.Marshal(m.Format(time.RFC1123Z)) }

func (m *mailTime) UnmarshalJSON(text []byte) (err error) {
	m.Time, err = time.Parse(strconv.Quote(time.RFC1123Z), string(text))
	return err
}

func TestAnIndexOrdersWrappedTimesAsInstants(t *testing.T) {
	type wrapped struct{ time.Time }
	early, late := noon.Add(-time.Hour).In(time.FixedZone("", 5*3600)), noon.AddDate(0, 0, 1)
	checkIndexOrder(t, wrapped{early}, wrapped{noon}, wrapped{late})
	checkIndexOrder[any](t, early, noon, late)
	h := checkIndexOrder(t, mailTime{early}, mailTime{noon}, mailTime{late.Add(1)})
	change(h, func(s *indexed[valueRow[mailTime]]) {
		for _, value := range []any{noon, noon.Format(time.RFC1123Z)} {
			same(t, keysOf(s.Rows.By("N", value)), []int{1})
		}
	})
}

func TestARowThatCannotBeReadIsNotStored(t *testing.T) {
	type state = indexed[valueRow[severity]]
	h := New(t, serving[state]())
	failsWith(t, try(h, "do", func(s *state) { s.Rows.Set(1, valueRow[severity]{}) }), "N: unknown severity")
	change(h, func(s *state) {
		row := s.Rows.Set(1, valueRow[severity]{})
		row.N = severity(s.Rows.Len())
	})
}

type address string

func (a address) MarshalText() ([]byte, error) { return []byte(a), nil }

func (a *address) UnmarshalText(text []byte) error {
	*a = address(bytes.ToLower(text))
	return nil
}

func TestAnIndexHasTheValueThatIsReadBack(t *testing.T) {
	type state = indexed[valueRow[address]]
	h := New(t, serving[state]())
	change(h, func(s *state) { s.Rows.Set(1, valueRow[address]{"Ann"}) })
	change(h, func(s *state) {
		same(t, keysOf(s.Rows.By("N", "ann")), []int{1})
		s.Rows.Delete(1)
	})
}
