package coracle

// Paces Go's garbage collector. A plugin has no background thread, so by default the allocating code does the marking.
// One large allocation could then pay for the whole heap, run out of fuel, be undone, and fail in the same way on every
// retry. The default pacing also lets the heap double between collections, which wastes half of the memory.

import (
	"runtime"
	"runtime/debug"
)

const (
	// headroomBytes is the amount of garbage that a medium-sized heap may accumulate between collections.
	headroomBytes = 8 << 20
	// The bounds of the GC percentage: minPercent applies to large heaps, and maxPercent to small heaps.
	minPercent, maxPercent = 20, 100
	restoringPercent       = 40
)

var pace = struct {
	percent   int
	isMarking bool
	// paidBytes is the part of the cumulative allocation for which mark steps have been run.
	paidBytes uint64
	stats     runtime.MemStats
}{percent: maxPercent}

// collectAll runs a full collection. Only snapshots and restores have enough fuel for that.
func collectAll() {
	runtime.GC()
	fitToHeap()
}

// fitToHeap sets the threshold of the next collection from the live heap after the last collection.
func fitToHeap() {
	runtime.ReadMemStats(&pace.stats)
	live := pace.stats.NextGC * 100 / uint64(100+pace.percent)
	pace.isMarking = false
	setPercent(int(min(max(headroomBytes*100/max(live, 1), minPercent), maxPercent)))
}

func setPercent(percent int) {
	pace.percent = percent
	debug.SetGCPercent(percent)
}
