package coracletest

// Loads a machine into a harness, at the start or in an upgrade.

import (
	"cmp"
	"errors"
	"machine/coracle/internal/native"
	"slices"
)

// Upgrade replaces the machine with a new version. The argument is the main function of that version. The new machine
// takes over the state, tables, timers and messages, and its OnStart and OnMembers are called. All rows are converted
// and all indexes built first. If the upgrade is refused, nothing changes.
//
// Timers and message callbacks that were suspended after a failure (dormant) are retried. They run before OnStart and
// OnMembers if the machine has either method, and otherwise in Advance. If a timer, a callback, OnStart or OnMembers
// panics, the next call of Advance reports the bug.
func (h *Harness) Upgrade(main func()) (err error) {
	h.t.Helper()
	var saved []byte
	if trap := h.runGuarded("snapshot", func() { saved, err = h.machine.Snapshot(h.world) }); trap != nil ||
		err != nil {
		return errors.Join(trap, err)
	}
	if err := h.load(main, saved); err != nil {
		return err
	}
	h.bug = nil
	for _, timer := range h.timers {
		timer.isDormant = false
	}
	for _, call := range startCalls {
		if method := methodOf(call); h.machine.Kind(method) == "" {
			h.timers.cancelMethod(method)
		} else {
			h.timers.cancelEqual(call, h.machine)
			h.timers.add(call, h.world.Time, h.world.Time, nil)
		}
	}
	h.fireThrough(func(command string) bool { return slices.Contains(startCalls, command) })
	return nil
}

// Restore saves and restores a snapshot, as an upgrade to the same main does. It fails the test on an error.
func (h *Harness) Restore() {
	h.t.Helper()
	h.must(h.Upgrade(h.main))
}

func (h *Harness) load(main func(), saved []byte) error {
	h.t.Helper()
	var machine native.Machine
	var startErr error
	h.world.Store.Begin(true)
	trap := h.runGuarded("main", func() { machine, startErr = native.Start(h.world, main, saved) })
	if trap == nil && startErr == nil {
		startErr = cmp.Or(h.checkCallbacks(machine), h.checkMethods(machine))
	}
	if err := errors.Join(trap, startErr); err != nil {
		h.world.Store.Undo()
		return err
	}
	h.main, h.machine = main, machine
	return nil
}

// checkMethods refuses an upgrade to a machine without methods while messages or timers are pending.
func (h *Harness) checkMethods(next native.Machine) error {
	if next.HasMethods() {
		return nil
	}
	const noMethods = "the machine has no methods, but "
	if len(h.outbox) > 0 {
		return &Refused{noMethods + "the link " + h.outbox[0].link + " has messages; deliver them first"}
	}
	for _, timer := range h.timers {
		method := methodOf(timer.command)
		if !slices.ContainsFunc(startCalls, func(call string) bool { return methodOf(call) == method }) {
			return &Refused{noMethods + "the timer " + method + " is set; cancel the timer first"}
		}
	}
	return nil
}
