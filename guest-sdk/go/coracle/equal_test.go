package coracle

import (
	"bytes"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"strings"
	"testing"
	"time"
)

// A comparison is reflect.DeepEqual, but NaN is equal to itself, -0 is not 0, and the same things must be shared.
type comparison struct {
	met map[met]bool
}

// met is a pair of corresponding memory ranges in the two values.
type met struct {
	a, b, size uintptr
	t          reflect.Type
}

func difference(a, b any) string {
	c := comparison{map[met]bool{}}
	if found := c.compare(reflect.ValueOf(a), reflect.ValueOf(b)); found != "" {
		return found
	}
	for x := range c.met {
		for y := range c.met {
			if (y.a-x.a < x.size || y.b-x.b < x.size) && y.a-x.a != y.b-x.b {
				return fmt.Sprintf("a %v and a %v are shared in only one", x.t, y.t)
			}
		}
	}
	return ""
}

func (c comparison) compare(a, b reflect.Value) string {
	if a.Type() != b.Type() {
		return fmt.Sprintf(": %v and %v", a.Type(), b.Type())
	}
	if text := spelled(a); text != "" {
		if text != spelled(b) {
			return ": " + text + " and " + spelled(b)
		}
		return ""
	}
	switch a.Kind() {
	case reflect.Pointer, reflect.Map, reflect.Slice, reflect.Interface:
		if a.IsNil() != b.IsNil() {
			return ": only one is nil"
		}
		if a.IsNil() || a.Kind() != reflect.Interface && c.wasMet(a, b) {
			return ""
		}
	}
	switch a.Kind() {
	case reflect.Pointer, reflect.Interface:
		return c.compare(a.Elem(), b.Elem())
	case reflect.Struct:
		for i := range a.NumField() {
			if found := c.compare(a.Field(i), b.Field(i)); found != "" {
				return "." + a.Type().Field(i).Name + found
			}
		}
	case reflect.Slice, reflect.Array, reflect.Map:
		return c.compareItems(a, b)
	default:
		if !a.Equal(b) {
			return fmt.Sprintf(": %#v and %#v", a, b)
		}
	}
	return ""
}

func (c comparison) wasMet(a, b reflect.Value) bool {
	pair := met{a.Pointer(), b.Pointer(), 1, a.Type()}
	if a.Kind() == reflect.Pointer {
		pair.size = a.Type().Elem().Size()
	} else if a.Kind() == reflect.Slice {
		pair.size = a.Type().Elem().Size() * uintptr(a.Len())
	}
	if pair.size == 0 {
		return false
	}
	was := c.met[pair]
	c.met[pair] = true
	return was
}

func (c comparison) compareItems(a, b reflect.Value) string {
	if a.Len() != b.Len() {
		return fmt.Sprintf(": %d and %d items", a.Len(), b.Len())
	}
	if a.Kind() != reflect.Map {
		for i := range a.Len() {
			if found := c.compare(a.Index(i), b.Index(i)); found != "" {
				return fmt.Sprintf("[%d]%s", i, found)
			}
		}
		return ""
	}
	for key, value := range a.Seq2() {
		if !key.Equal(key) {
			continue
		}
		if !b.MapIndex(key).IsValid() {
			return fmt.Sprintf("[%#v] is missing", key)
		}
		if found := c.compare(value, b.MapIndex(key)); found != "" {
			return fmt.Sprintf("[%#v]%s", key, found)
		}
	}
	return ""
}

// spelled returns an exact description of a value that == cannot compare, or "" for other values.
func spelled(v reflect.Value) string {
	if v.CanFloat() {
		if math.IsNaN(v.Float()) {
			return "NaN"
		}
		return fmt.Sprintf("%x", v.Float())
	}
	if v.Kind() != reflect.Struct || !v.CanInterface() {
		return ""
	}
	switch value := v.Interface().(type) {
	case time.Time:
		return fmt.Sprint(value.Unix(), value.Round(0), value.Location(), value.AddDate(0, 6, 0).Unix())
	case big.Int:
		return value.String()
	case big.Rat:
		return value.String()
	case big.Float:
		return fmt.Sprint(value.Text('p', 0), value.Prec(), value.Mode())
	}
	return ""
}

func mustKeep(t testing.TB, state any) *keeper {
	t.Helper()
	k, err := keep(state)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func (k *keeper) mustSave(t testing.TB) string {
	t.Helper()
	chunks, err := k.save()
	if err != nil {
		t.Fatal(err)
	}
	return string(bytes.Join(chunks, nil))
}

func mustLoad[S any](t testing.TB, first *S, saved string) *S {
	t.Helper()
	if err := mustKeep(t, first).load([]byte(saved)); err != nil {
		t.Fatalf("%v\n%s", err, saved)
	}
	return first
}

// roundTrips changes an initial state, saves it, and loads it into a second state. It returns the snapshot.
func roundTrips[S any](t *testing.T, first func() *S, change func(*S)) string {
	t.Helper()
	state, restored := first(), first()
	k, other := mustKeep(t, state), mustKeep(t, restored)
	change(state)
	saved := k.mustSave(t)
	if err := other.load([]byte(saved)); err != nil {
		t.Fatalf("%v\n%s", err, saved)
	}
	if found := difference(state, restored); found != "" {
		t.Fatalf("%s\n%s", found, saved)
	}
	if again := other.mustSave(t); again != saved {
		t.Fatalf("saved again:\n%s\nbefore:\n%s", again, saved)
	}
	return saved
}

func zero[S any]() *S { return new(S) }

// one is a state with one field.
type one[T any] struct{ V T }

func savedAs[T any](t *testing.T, value T) string {
	t.Helper()
	return roundTrips(t, zero, func(s *one[T]) { s.V = value })
}

func same(t *testing.T, got, want any) {
	t.Helper()
	if found := difference(&got, &want); found != "" {
		t.Errorf("%s\n got %+v\nwant %+v", found, got, want)
	}
}

func names(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("want an error with %q, got: %v", part, err)
		}
	}
}

const mark = `{"~#state":1}` + "\n"
