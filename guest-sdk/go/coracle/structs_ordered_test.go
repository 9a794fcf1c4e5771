package coracle

import (
	"fmt"
	"strings"
	"testing"
	"unsafe"
)

func TestOrderedMembersAgreeWithTheGeneralCode(t *testing.T) {
	type sample struct {
		N     int
		S     string
		B     bool
		Small int8
	}
	fast := planFor[sample]()
	general := *fast
	general.ordered = nil
	outcome := func(p *plan, text string) string {
		var value sample
		if failure := readCommand(p, unsafe.Pointer(&value), []byte(text)); failure != nil {
			return failure.Error()
		}
		return fmt.Sprintf("%#v %s", value, appendValue(nil, p, unsafe.Pointer(&value)))
	}
	values := strings.Split(`0|00|01|-1|1.0|1.5|1e2|128|999999999999999999|9223372036854775808|| 1|1 |null|true|false|`+
		`truer|""|"a"|"\""|"\u00e9\u2028"|"\ud800"|"a|1,"N":2|1,"n":2|1,"X":2|1,|`+"\"\n\"|\"\x7f\xff\"", "|")
	for position := range len(fast.fields) {
		for _, value := range values {
			members := []any{"12", `"text"`, "true", "3"}
			members[position] = value
			text := fmt.Sprintf(`{"N":%s,"S":%s,"B":%s,"Small":%s}`, members...)
			for length := range len(text) + 1 {
				if got, want := outcome(fast, text[:length]), outcome(&general, text[:length]); got != want {
					t.Errorf("%s: got %s, want %s", text[:length], got, want)
				}
			}
		}
	}
}
