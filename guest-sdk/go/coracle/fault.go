package coracle

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// maxSteps is the number of path segments that an error message shows at each end of a long path.
const maxSteps = 8

// maxShown is the maximum number of characters of a key or value in an error message.
const maxShown = 64

// A fault is an error about a value, with the path to that value.
type fault struct {
	what string
	// steps contains the segments of the path, innermost first.
	steps []string
	// isUnknown is true if the error is about a saved field that this build does not declare.
	isUnknown bool
}

func faultf(format string, values ...any) *fault {
	return &fault{what: fmt.Sprintf(format, values...)}
}

func (f *fault) inField(name string) { f.steps = append(f.steps, "."+name) }

func (f *fault) inItem(index int) { f.steps = append(f.steps, fmt.Sprintf("[%d]", index)) }

func (f *fault) inEntry(key string) { f.steps = append(f.steps, fmt.Sprintf("[%.*q]", maxShown, key)) }

func (f *fault) Error() string {
	if len(f.steps) == 0 {
		return f.what
	}
	steps := slices.Clone(f.steps)
	slices.Reverse(steps)
	if len(steps) > 2*maxSteps {
		steps = slices.Replace(steps, maxSteps, len(steps)-maxSteps, "...")
	}
	return strings.TrimPrefix(strings.Join(steps, ""), ".") + ": " + f.what
}

// report returns the path of the unknown field as JSON, which tells the host what a rollback must drop.
func (f *fault) report() error {
	var path []string
	for at := len(f.steps) - 1; f.isUnknown && at >= 0; at-- {
		step := "null"
		if name, isField := strings.CutPrefix(f.steps[at], "."); isField {
			step = strconv.Quote(name)
		}
		path = append(path, step)
	}
	return fmt.Errorf(`{"unknown_field":[%s]}`, strings.Join(path, ","))
}

// asError converts a fault to an error, mapping a nil pointer to a nil interface.
func (f *fault) asError() error {
	if f == nil {
		return nil
	}
	return f
}

// faultsOnOneLine joins several messages into one error, because the host displays a reason on a single line.
func faultsOnOneLine(heading string, faults []string) error {
	return fmt.Errorf("%s: %s", heading, strings.Join(faults, " | "))
}
