package coracle

// Paces Go's garbage collector. A plugin has no thread on which that could mark, so left alone it lets whoever allocates do the
// work. One large allocation then pays for the whole heap, runs out of fuel, is undone, and does so again for ever. And a heap that
// doubles between two collections can use only half of the memory.

import (
	"runtime"
	"runtime/debug"
)

const (
	// headroomBytes is how much garbage there may be beside a heap of middle size.
	headroomBytes = 8 << 20
	// The garbage beside a large heap and beside a small one, in percent of the heap.
	minPercent, maxPercent = 20, 100
	restoringPercent       = 40
)

var pace = struct {
	percent   int
	isMarking bool
	// paidBytes is the part of all that was ever allocated for which steps were taken.
	paidBytes uint64
	stats     runtime.MemStats
}{percent: maxPercent}

// collectAll makes a whole collection, for which only a snapshot and a restore have the fuel.
func collectAll() {
	runtime.GC()
	fitToHeap()
}

// fitToHeap says when the next collection begins, by what the last one has left.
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
