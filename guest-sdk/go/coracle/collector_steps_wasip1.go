//go:build !go1.27 && !coracle_fallback_gc

package coracle

// Spreads the marking of the heap over many calls. This uses private symbols of the Go runtime, so the build constraint
// excludes the versions of Go that were released after the newest tested one.

import (
	"runtime"
	"unsafe"
)

const (
	// markingPercent puts the goal so far off during a collection that the author's allocations owe little work.
	markingPercent = 400

	// One step marks 64 KiB, which takes up to twelve million units of fuel. Each call takes some, and more if it has
	// allocated: a collection then ends before the heap has grown by a tenth.
	minMarkSteps, maxMarkSteps = 2, 128
	allocatedBytesPerStep      = 6 << 10
)

// collect goes on with a collection that has begun. Call it behind the work of each call.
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

// blackenEnabled is not 0 while a collection marks.
//
//go:linkname blackenEnabled runtime.gcBlackenEnabled
var blackenEnabled uint32

// assist takes one step for a goroutine that owes nothing, and ends the collection if that was the last.
//
//go:linkname assist runtime.gcAssistAlloc
func assist(goroutine unsafe.Pointer)

// goroutine returns the one that runs.
func goroutine() unsafe.Pointer
