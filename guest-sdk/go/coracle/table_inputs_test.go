//go:build !wasm

package coracle

// What a row's migration counts as reading, and the marks that other SDKs read.

import (
	"machine/coracle/internal/native"
	"slices"
	"strings"
	"testing"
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

func TestTheMarkIsThatOfThePythonSDK(t *testing.T) {
	mark := string(stringPlace{".value", true}.appendMark(nil))
	if bits := strings.NewReplacer(" ", "0", "\t", "1").Replace(mark); bits != "11011000000101001101110100000111\r" {
		t.Errorf("%q", bits)
	}
}
