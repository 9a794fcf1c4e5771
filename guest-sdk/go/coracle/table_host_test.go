//go:build !wasm

package coracle

// What a node sees of tables: the declaration, conversions and warnings.

import (
	"bytes"
	"errors"
	"fmt"
	"log"
	"machine/coracle/internal/native"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"
	"unsafe"
)

type parcel struct {
	City string
	Size struct{ Width int }
	Tags []string
	Paid bool `json:",omitzero"`
}

type depot struct {
	Parcels Table[bool, parcel] `unique:"City"`
	Tags    [][]string
	Counts  [][]int
}

// enterDepot starts a machine and keeps it current until the test ends.
func enterDepot(t *testing.T) *depot {
	world, d := native.World{Store: native.NewStore()}, new(depot)
	world.Store.Begin(true)
	machine, err := startInstance(world, func() { Serve(d, DropTable("old")) }, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(machine.(*instance).enter(world))
	return d
}

func TestTheSchemaDeclaresTablesAndTheHostMustPrepareThem(t *testing.T) {
	enterDepot(t)
	for _, part := range []string{
		`{"kind":"table_conversion","name":"coracle_convert"}`, `"dropped":["old"],"sdk":"go"`,
		`"indexes":[{"encoding":"go","name":"City","unique":true}],"key":["boolean"],"migrates":false`,
		`"type":"object"},"version":1`,
	} {
		if !strings.Contains(string(served.schema()), part) {
			t.Errorf("%s lacks %s", served.schema(), part)
		}
	}
	hostStore.Clear(catalogTable)
	if err := served.open(func() error { return nil }); !strings.Contains(fmt.Sprint(err), "has not prepared") {
		t.Error(err)
	}
}

func TestOnlyTheHostConvertsAndOnlyARollbackDropsFields(t *testing.T) {
	enterDepot(t)
	pack := func(head string, parts ...string) string {
		for _, part := range parts {
			head = string(appendSized([]byte(head), part))
		}
		return head
	}
	expect := func(request string, wanted byte, words string) {
		t.Helper()
		text, status := served.command(nil, []byte("coracle_convert "+request))
		if status != wanted || !strings.Contains(string(text), words) {
			t.Errorf("%q: status %d, %q", request, status, text)
		}
	}
	row := pack("\x01\x00\x00\x00", "Parcels", "\x03", `{"City":"Ulm","Size":{"Width":1,"Depth":2},"Tags":[],"X":1}`)
	expect("\x01"+row, statusBadCall, "there is no command")
	running.due = 1
	expect("\x00"+row, statusRefused, "Size.Depth")
	expect("\x01"+row, statusOK,
		pack("", "\x03", `{"City":"Ulm","Size":{"Width":1},"Tags":[],"Paid":false}`, "\x07Ulm\x00\x01\x03"))
	for length := range len(row) {
		expect("\x01"+row[:length], statusBadCall, "malformed")
	}
}

func TestAFlatRowHasTheBytesOfTheGeneralEncoder(t *testing.T) {
	type sample struct {
		Text   string
		Weight float64 `json:",omitzero"`
		At     time.Time
	}
	samples := table{rowCodec: newRowCodec(planFor[sample](), nil)}
	if !samples.isFlat {
		t.Fatal("the row type must be flat")
	}
	for _, special := range []sample{
		{Text: "é\n"}, {Text: "\xff"}, {Text: strings.Repeat("x", chunkBytes)}, {Weight: math.Inf(1)},
		{Weight: 1e20}, {At: time.Unix(1, 0).In(time.FixedZone("CET", 3600))},
	} {
		for _, row := range []sample{special, {}} {
			at := unsafe.Pointer(&row)
			chunks, err := samples.keeperOf(at).save()
			if got := samples.encode("", at); err != nil || !bytes.Equal(got, bytes.Join(chunks, nil)) {
				t.Errorf("got %.200s, want %.200s (%v)", got, chunks, err)
			}
		}
	}
}

func TestAReusedHeldRowKeepsNothingFromTheEarlierCall(t *testing.T) {
	d := enterDepot(t)
	for _, key := range []bool{false, true} {
		err := served.open(func() error {
			if row := d.Parcels.Get(key); row != nil {
				t.Errorf("the new key %v has the row %v", key, row)
			}
			d.Parcels.Set(key, parcel{City: fmt.Sprint(key)})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if rows, entries := hostStore.Count("Parcels"), hostStore.Count("Parcels.City"); rows != 2 || entries != 2 {
		t.Errorf("got %d rows and %d index entries, want 2 of each", rows, entries)
	}
}

type menu struct {
	Prices map[string]int
	Sizes  map[float64]int
	Extra  any
}

func (m *menu) Migrate(old *Old) error {
	old.Take("Costs", &m.Prices)
	delete(m.Prices, "gone")
	m.Prices["added"] = 0
	return nil
}

func TestAConversionKeepsTheOrderOfMaps(t *testing.T) {
	enterDepot(t)
	menus := *databaseOf(served).tables[0]
	menus.row, menus.zero, menus.indexes, menus.version = planFor[menu](), planFor[menu]().allocate(), nil, 2
	rest := `,"Sizes":{"~#map":[[2.5,1],[1.5,2]]},"Extra":[{"b":1,"a":2},{"a":1,"b":2}]}`
	wanted := `{"Prices":{"tea":1,"ale":2,"added":0}` + rest
	for version, stored := range map[int]string{1: `{"Costs":{"tea":1,"gone":3,"ale":2}` + rest, 2: wanted} {
		row, failure := menus.convert(conversion{version: version, key: "\x03", value: []byte(stored)})
		if failure != nil || !strings.Contains(string(row.value), wanted) {
			t.Errorf("version %d: %s, %v", version, row.value, failure)
		}
	}
}

func TestTagsThatLoseAFieldOrAnIndexCauseWarnings(t *testing.T) {
	type user struct {
		Mail     string
		Password string `json:"-"`
	}
	var output strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&output)
	clear(warned)
	users := newRowCodec(planFor[user](), nil)

	for _, password := range []string{"", "secret"} {
		(&table{rowCodec: users}).encode("", unsafe.Pointer(&user{Password: password}))
		if isLogged := strings.Contains(output.String(), "not store the field Password"); isLogged != (password != "") {
			t.Errorf("the password %q causes the log %q", password, output.String())
		}
	}

	for tag, isMalformed := range map[reflect.StructTag]bool{
		`json:"users" unique:"Mail"`: false, `json:"users" unique: "Mail"`: true, `json:"users", version:"2"`: true,
	} {
		output.Reset()
		if warnIfMalformed("users", tag); output.Len() > 0 != isMalformed {
			t.Errorf("the tag %s causes the log %q", tag, output.String())
		}
	}
}

func TestANodeWarnsAboutMistakesThatItCannotRuleOut(t *testing.T) {
	var output strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&output)
	isWatchLimited = true
	defer func() { isWatchLimited = false }()
	for words, run := range map[string]func(*depot, *parcel){
		"":               func(d *depot, row *parcel) { d.Counts = make([][]int, 99); d.Parcels.Put(true, *row) },
		"use Set":        func(d *depot, _ *parcel) { d.Parcels.Put(true, parcel{}) },
		"to be searched": func(d *depot, _ *parcel) { d.Tags = make([][]string, 99) },
		"or a restore":   func(d *depot, row *parcel) { d.Tags = [][]string{row.Tags[:1]} },
		"SDK can watch":  func(d *depot, row *parcel) { d.Tags = [][]string{row.Tags} },
	} {
		d := enterDepot(t)
		clear(warned)
		output.Reset()
		err := errors.Join(
			served.open(func() error { d.Parcels.Put(true, parcel{Tags: make([]string, 200)}); return nil }),
			served.open(func() error { run(d, d.Parcels.Get(true)); return nil }))
		if err != nil || !strings.Contains(output.String(), words) || words == "" && output.Len() > 0 {
			t.Errorf("want %q, not %q and %v", words, output.String(), err)
		}
	}
}
