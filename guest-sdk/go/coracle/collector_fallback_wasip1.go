//go:build go1.27 || coracle_fallback_gc

package coracle

// Replaces collector_steps_wasip1.go for versions of Go whose runtime the SDK does not know, and uses only public APIs.
// Go then marks the heap during allocations, so a single call may pay for a whole collection.

// callsPerAdjustment spreads the cost of reading the runtime's memory statistics.
const callsPerAdjustment = 64

var callsSinceAdjustment int

// collect keeps the collector's target in proportion to the heap. Call it after the work of each call.
func collect() {
	callsSinceAdjustment++
	if callsSinceAdjustment == callsPerAdjustment {
		callsSinceAdjustment = 0
		fitToHeap()
	}
}
