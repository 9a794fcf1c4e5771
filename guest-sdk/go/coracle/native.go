//go:build !wasm

package coracle

// Implements the plugin's exports natively, for coracletest.

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"machine/coracle/internal/native"
	"reflect"
	"slices"
	"strings"
)

func init() { native.Start = startInstance }

// An instance holds the values that one run of main assigned to this package's global variables.
type instance struct {
	state    any
	dispatch dispatcher
	served   *service
	// kept is nil if the state has its own Snapshot method.
	kept *keeper
}

func startInstance(world native.World, main func(), saved []byte) (native.Machine, error) {
	defer new(instance).enter(world)()
	i, err := runMain(main)
	if err != nil {
		return nil, err
	}
	isUsed := false
	if served.hasTables() {
		isUsed, err = databaseOf(served).prepare(i, saved)
	} else {
		err = world.Store.Abandon()
	}
	if err == nil && isUsed {
		i, err = runMain(main)
	}
	if err != nil {
		return nil, err
	}
	return i, served.open(func() error { return i.load(saved) })
}

func runMain(main func()) (*instance, error) {
	main()
	if dispatch == nil {
		return nil, errors.New("main did not create a machine; call coracle.Serve or coracle.Run from this " +
			"project's SDK, because a harness cannot run a machine that imports another copy of the SDK")
	}
	i, err := &instance{state: state, dispatch: dispatch, served: served}, served.err()
	if _, hasOwnForm := state.(snapshotter); err == nil && !hasOwnForm {
		i.kept, err = keep(state)
	}
	return i, err
}

type snapshotter interface{ Snapshot(io.Writer) error }

func (i *instance) load(saved []byte) error {
	if saved == nil {
		return nil
	}
	if i.kept != nil {
		return i.kept.load(saved)
	}
	if own, reads := i.state.(interface{ Restore(io.Reader) error }); reads {
		return own.Restore(bytes.NewReader(saved))
	}
	return errors.New("the state has a Snapshot method but no Restore method; add Restore")
}

func (i *instance) Snapshot(world native.World) ([]byte, error) {
	defer i.enter(world)()
	saved, err := i.save()
	if i.kept != nil {
		saved = append(saved, i.kept.stringMarks()...)
	}
	return saved, err
}

func (i *instance) save() ([]byte, error) {
	if i.kept != nil {
		chunks, err := i.kept.save()
		return bytes.Join(chunks, nil), err
	}
	saved := bytes.NewBuffer([]byte{})
	err := i.state.(snapshotter).Snapshot(saved)
	return saved.Bytes(), err
}

// hostStore is the table store of the harness that is making the current call.
var hostStore *native.Store

// enter sets the global variables for a call. The caller must defer the returned function, which resets them.
func (i *instance) enter(world native.World) func() {
	state, dispatch, served = i.state, i.dispatch, i.served
	staged = stage{true, world.Time, world.Index, world.Caller, world.Config}
	hostStore = world.Store
	out.Reset()
	return func() {
		state, dispatch, served, staged = nil, nil, nil, stage{}
		running.isCommand, running.position, running.due = false, 0, 0
	}
}

func (i *instance) State() any { return i.state }

func (i *instance) HasMethods() bool { return i.served != nil }

func (i *instance) Kind(method string) string {
	if i.served == nil || i.served.byName[method] == nil {
		return ""
	}
	return string(i.served.byName[method].kind)
}

func (i *instance) Methods(kinds ...string) string {
	if i.served == nil {
		return "only Apply and Query"
	}
	var wanted []methodKind
	for _, kind := range kinds {
		wanted = append(wanted, methodKind(kind))
	}
	return i.served.known(wanted...)
}

func (i *instance) Spell(method string, given any) string {
	if text, isSpelled := given.(json.RawMessage); isSpelled {
		return string(text)
	}
	value := reflect.Indirect(reflect.ValueOf(given))
	switch a := i.served.byName[method].arguments; {
	case !value.IsValid():
		return "{}"
	case a != nil && value.Type() == a.given.plan.typ:
		a.given.value.Set(value)
		return string(a.appendGiven(nil))
	}
	return string(appendAny(nil, given))
}

func (i *instance) TimerKey(command string) string {
	name, text, _ := strings.Cut(command, " ")
	m := i.served.byName[name]
	if m == nil || m.arguments == nil || m.arguments.called.plan.open {
		return command
	}
	a := m.arguments
	if a.read([]byte(text), false) != nil {
		return command
	}
	a.given.value.Set(a.called.value)
	// Reading fills in all omitted arguments, but a node knows only the declared defaults.
	given := *a
	given.sorted = slices.DeleteFunc(slices.Clone(a.sorted), func(p *parameter) bool {
		return !p.isSeen && p.defaultJSON == nil
	})
	return name + " " + string(given.appendGivenFor(forTimerKey, nil))
}

func (i *instance) Apply(world native.World, command string) native.Outcome {
	defer i.enter(world)()
	if served == nil {
		return outcomeOf(dispatch.(*plain).command([]byte(command)))
	}
	running.isCommand, running.due, running.effects, running.count = true, uint64(world.Due), nil, 0
	text, status := served.command(nil, []byte(command))
	outcome := native.Outcome{
		Status: native.Status(status &^ statusUndo), Text: string(text), Undo: status&statusUndo != 0,
	}
	if status == statusOK {
		outcome.Effects = running.effects
	}
	return outcome
}

func (i *instance) Query(world native.World, question string) native.Outcome {
	defer i.enter(world)()
	outcome := outcomeOf(dispatch.query([]byte(question)))
	if served == nil || outcome.Status != native.Refused {
		return outcome
	}
	if topic, waits := strings.CutPrefix(outcome.Text, queryWaits); waits {
		return native.Outcome{Status: native.NotYet, Text: topic}
	}
	if reason, isBad := strings.CutPrefix(outcome.Text, badQuery); isBad {
		return native.Outcome{Status: native.BadCall, Text: reason}
	}
	return outcome
}

func outcomeOf(refusal error) native.Outcome {
	if refusal != nil {
		return native.Outcome{Status: native.Refused, Text: refusal.Error(), Undo: true}
	}
	return native.Outcome{Text: out.String()}
}
