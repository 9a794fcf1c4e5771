//go:build !go1.27 && !coracle_fallback_gc

package coracle

// Spreads the marking of the heap over many calls. This uses private symbols of the Go runtime, so the build constraint
// excludes the versions of Go that were released after the newest tested one.

import (
	"runtime"
	"unsafe"
)

const (
	// markingPercent is the GC percentage during marking. A distant heap goal means that the machine's own allocations
	// trigger little assist work.
	markingPercent = 400

	// One step marks 64 KiB and costs up to twelve million units of fuel. Each call runs minMarkSteps, plus steps in
	// proportion to its allocations, so that a collection ends before the heap has grown by a tenth.
	minMarkSteps, maxMarkSteps = 2, 128
	allocatedBytesPerStep      = 6 << 10
)

// collect advances a collection that is in progress. Call it after the commands of each call.
func collect() {
	if blackenEnabled == 0 && !pace.isMarking {
		return
	}
	runtime.ReadMemStats(&pace.stats)
	if !pace.isMarking {
		pace.isMarking, pace.paidBytes = true, pace.stats.TotalAlloc
		setPercent(markingPercent)
	}
	steps := min((pace.stats.TotalAlloc-pace.paidBytes)/allocatedBytesPerStep, maxMarkSteps)
	pace.paidBytes += steps * allocatedBytesPerStep
	for steps += minMarkSteps; steps > 0 && blackenEnabled != 0; steps-- {
		assist(goroutine())
	}
	if blackenEnabled == 0 {
		fitToHeap()
	}
}

// blackenEnabled is nonzero during the mark phase of a collection.
//
//go:linkname blackenEnabled runtime.gcBlackenEnabled
var blackenEnabled uint32

// assist runs one mark step for a goroutine without assist debt, and ends the collection after the last step.
//
//go:linkname assist runtime.gcAssistAlloc
func assist(goroutine unsafe.Pointer)

// goroutine returns the runtime's descriptor of the current goroutine.
func goroutine() unsafe.Pointer
