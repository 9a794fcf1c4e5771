package coracle

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"unsafe"
)

// Enum declares the values of a type such as `type Colour string`, because reflection cannot list constants. Generated
// clients include the values, and calls with any other value are rejected. Call Enum before Serve or Run.
func Enum[T comparable](values ...T) {
	enums[reflect.TypeFor[T]()] = &enum{
		has: func(at unsafe.Pointer) bool { return slices.Contains(values, *(*T)(at)) },
		spelled: func() (all []json.RawMessage) {
			for at := range values {
				all = append(all, appendValue(nil, planFor[T](), unsafe.Pointer(&values[at])))
			}
			return all
		},
	}
}

type enum struct {
	has     func(at unsafe.Pointer) bool
	spelled func() []json.RawMessage
}

var enums = map[reflect.Type]*enum{}

// checkEnum rejects an argument that is not a declared value of its enum. Saved states are not checked, because they
// may come from a build with different values.
func (r *reader) checkEnum(p *plan, at unsafe.Pointer) {
	if r.state == nil && r.err == nil && !p.enum.has(at) {
		var names []string
		for _, value := range p.enum.spelled() {
			names = append(names, string(value))
		}
		r.fail("want %s", strings.Join(names, " or "))
	}
}
