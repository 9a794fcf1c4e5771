//go:build !go1.25

package coracletest

import (
	"testing"
	"time"
)

const hasClock = false

// runAt calls run with the real clock, because the clock cannot be set before Go 1.25.
func runAt(_ *testing.T, _ time.Time, run func()) { run() }
