//go:build go1.25

package coracletest

import (
	"testing"
	"testing/synctest"
	"time"
)

const hasClock = true

// runAt calls run with time.Now fixed at now. The fake clock of synctest starts in 2000, and sleeping advances it
// instantly.
func runAt(t *testing.T, now time.Time, run func()) {
	synctest.Test(t, func(*testing.T) {
		time.Sleep(time.Until(now))
		run()
	})
}
