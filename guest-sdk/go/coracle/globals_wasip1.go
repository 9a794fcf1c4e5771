package coracle

// Finds out whether a row's Migrate method can reach the machine directly through a package-level variable. Go cannot
// intercept the read of a field. findOtherReferences finds the references in the heap.

import (
	"reflect"
	"unsafe"
)

// globalSegments returns the bounds of all package-level variables, and of those that contain pointers.
func globalSegments() (start, pointersStart, pointersEnd, end unsafe.Pointer)

// isMachineGlobal reports whether a package-level variable holds the machine or points into it.
func isMachineGlobal() bool {
	const wordBytes = unsafe.Sizeof(uintptr(0))
	machine := reflect.ValueOf(state)
	address, size := machine.Pointer(), machine.Type().Elem().Size()
	start, pointersStart, pointersEnd, end := globalSegments()
	if uintptr(start) <= address && address < uintptr(end) {
		return true
	}
	sdkPointer := unsafe.Add(unsafe.Pointer(&state), wordBytes)
	for word := pointersStart; uintptr(word) < uintptr(pointersEnd); word = unsafe.Add(word, wordBytes) {
		if *(*uintptr)(word)-address < size && word != sdkPointer {
			return true
		}
	}
	return false
}
