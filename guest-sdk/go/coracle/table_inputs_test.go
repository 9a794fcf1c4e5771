//go:build !wasm

package coracle

// What a row's migration counts as reading, and the marks that other SDKs read.

import (
	"machine/coracle/internal/native"
	"slices"
	"strings"
	"testing"
	"unsafe"
)

type migratingDepot struct {
	Parcels Table[bool, parcel]
}

func (*migratingDepot) Migrate(old *Old) error {
	old.Take("Fee", new(int))
	return nil
}

func TestAMigrationOfTheStateIsAnInputOfRowMigrations(t *testing.T) {
	for _, each := range []struct {
		main   func()
		saved  string
		inputs []string
	}{
		{func() { Serve(new(depot)) }, `{}`, nil},
		{func() { Serve(new(migratingDepot)) }, `{}`, []string{".state"}},
		{func() { Serve(new(migratingDepot)) }, `{"Fee":3}`, []string{"Parcels"}},
	} {
		world := native.World{Store: native.NewStore()}
		world.Store.Begin(true)
		machine, err := startInstance(world, each.main, []byte(each.saved))
		if err != nil {
			t.Fatal(err)
		}
		leave := machine.(*instance).enter(world)
		if inputs := hiddenInputs("Parcels"); !slices.Equal(inputs, each.inputs) {
			t.Errorf("%T with %s has the inputs %q", state, each.saved, inputs)
		}
		leave()
	}
}

type feeDepot struct {
	Parcels Table[bool, parcel]
	Fee     int
}

func (d *feeDepot) Raise() { d.Fee++ }

func idle() {}

var holder any

func TestAMachineThatAnObjectRefersToIsAnInputOfRowMigrations(t *testing.T) {
	for name, hold := range map[string]func(*feeDepot) any{
		"nothing": func(*feeDepot) any { return nil },
		"map":     func(d *feeDepot) any { return map[string]*feeDepot{"": d} },
		"closure": func(d *feeDepot) any { return func() int { return d.Fee } },
		"method":  func(d *feeDepot) any { return d.Raise },
		"struct":  func(d *feeDepot) any { return &struct{ fee *int }{&d.Fee} },
	} {
		leave := new(instance).enter(native.World{Store: native.NewStore()})
		machine, err := runMain(func() {
			d := &feeDepot{Fee: 3}
			holder = hold(d)
			Serve(d, Command(d.Raise), Command(idle))
		})
		if err != nil {
			t.Fatal(err)
		}
		k, db := machine.kept, databaseOf(served)
		machine.state, db.tables[0].versions = nil, map[uint32]int{1: 0}
		db.findOtherReferences(k)
		if inputs := hiddenInputs("Parcels"); slices.Equal(inputs, []string{".state"}) != (holder != nil) {
			t.Errorf("a machine in %s has the inputs %q", name, inputs)
		}
		served.byName["raise"].function.Call(nil)
		d := state.(*feeDepot)
		if d.Fee != 4 || k.root != unsafe.Pointer(d) || unsafe.Pointer(db.tables[0].field) != k.root {
			t.Errorf("with %s, the SDK refers to several machines", name)
		}
		if pointers, isMap := holder.(map[string]*feeDepot); isMap && pointers[""] != d {
			t.Error("the SDK has left the author's machine")
		}
		leave()
	}
}

func TestTheMarkIsThatOfThePythonSDK(t *testing.T) {
	mark := string(stringPlace{path: ".value", isBytes: true}.appendMark(nil))
	if bits := strings.NewReplacer(" ", "0", "\t", "1").Replace(mark); bits != "11011000000101001101110100000111\r" {
		t.Errorf("%q", bits)
	}
}
