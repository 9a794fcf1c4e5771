package coracle

// Declares and validates the methods of a machine.

import (
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"unicode"
	"unsafe"
)

// Serve registers a machine with named methods, given a pointer to its state. main needs to do nothing else:
//
//	q := &Queue{}
//	coracle.Serve(q, coracle.Command(q.Push), coracle.Timer(q.Expire), coracle.Query(q.Stats))
//
// A method takes one struct of arguments, or nothing. It returns a result, an error, both, or nothing. Returning an
// error refuses the call and undoes its changes. Clients use snake case for methods and for arguments without a `json`
// tag, so DeadLetters becomes dead_letters. An argument is optional if it is a pointer, or has omitempty, omitzero or a
// tag such as `default:"30"`.
//
// The state is saved in the same way as with [Run].
func Serve[S any](machine *S, declarations ...Declaration) {
	s := &service{owner: reflect.TypeFor[S](), byName: map[string]*Method{}, byCode: map[uintptr]*Method{}}
	for _, declaration := range declarations {
		if err := declaration.addTo(s); err != nil {
			s.faults = append(s.faults, err.Error())
		}
	}
	s.findTables(unsafe.Pointer(machine))
	state, dispatch, served = machine, s, s
	callerOfMethod = Caller
}

// A Declaration is an argument of [Serve], created by [Command], [Query], [Timer], [Event] or [DropTable].
type Declaration interface{ addTo(*service) error }

// Command declares a method that may change the state. Clients and timers call it.
func Command(method any) Method {
	return Method{kind: commandMethod, function: reflect.ValueOf(method)}
}

// Query declares a read-only method.
func Query(method any) Method { return Method{kind: queryMethod, function: reflect.ValueOf(method)} }

// Timer declares a method that only timers can call. Coracle itself calls two such methods. OnStart runs after the
// machine is created, upgraded or restored from a backup. OnMembers receives the [Members] initially and after each
// change.
func Timer(method any) Method { return Method{kind: timerMethod, function: reflect.ValueOf(method)} }

// Event declares the data type of events whose topic starts with a prefix. Only generated clients use the declaration;
// [Emit] works without it.
func Event[T any](topic string) Declaration { return event{topic, reflect.TypeFor[T]()} }

// Members is the argument of OnMembers: the IDs of the nodes that replicate the machine, as of a log index.
type Members struct {
	Index     uint64   `json:"index"`
	Voters    []uint64 `json:"voters"`
	Learners  []uint64 `json:"learners"`
	Witnesses []uint64 `json:"witnesses"`
}

// A Method is a declaration for [Serve].
type Method struct {
	kind     methodKind
	function reflect.Value
	doc      string

	name string
	// arguments is nil if the method has no parameter, and result is nil if the method returns no value.
	arguments *arguments
	result    *variable
	mayRefuse bool
	// besideAnswer describes the arguments other than Answer. It is nil until the method is used as a callback.
	besideAnswer *arguments
}

// Doc sets the method's description in the schema that clients see.
func (m Method) Doc(text string) Method {
	m.doc = text
	return m
}

type methodKind string

const (
	commandMethod methodKind = "command"
	queryMethod   methodKind = "query"
	timerMethod   methodKind = "timer"

	onStart   = "on_start"
	onMembers = "on_members"
	// maxNameBytes is the host's limit for the name of a method or a parameter.
	maxNameBytes = 64
)

// A service is a machine with methods.
type service struct {
	owner   reflect.Type
	methods []*Method
	byName  map[string]*Method
	// byCode maps code addresses to methods, because Go cannot compare the function values passed to timers.
	byCode map[uintptr]*Method
	events []event
	faults []string
	// tables is nil if the machine has no tables.
	tables tableSet
	// hasRunMigrate is true if a Migrate method of the state has run, and hasTakenField if it has taken a saved field.
	hasRunMigrate, hasTakenField bool
	// hasOtherReferences is true if an object outside the SDK refers to the machine during an upgrade.
	hasOtherReferences bool
}

// served is the machine registered by Serve. It is nil if main calls Run instead.
var served *service

func (s *service) err() error {
	if s == nil || len(s.faults) == 0 {
		return nil
	}
	return faultsOnOneLine("invalid declarations in coracle.Serve", s.faults)
}

type event struct {
	topic string
	typ   reflect.Type
}

func (e event) addTo(s *service) error {
	if err := checkTopic(e.topic); err != nil {
		return err
	}
	s.events = append(s.events, e)
	return nil
}

func (m Method) addTo(s *service) error {
	if m.function.Kind() != reflect.Func || m.function.IsNil() {
		return fmt.Errorf("%v is not a method; pass a method value such as q.Push, without calling it", m.function)
	}
	name, err := nameOfMethod(m.function, s.owner)
	if m.name = snakeCase(name); err == nil {
		err = m.inspect()
	}
	if err == nil && s.byName[m.name] != nil {
		err = fmt.Errorf("%s is declared twice", m.name)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	s.methods, s.byName[m.name], s.byCode[m.function.Pointer()] = append(s.methods, &m), &m, &m
	return nil
}

// nameOfMethod extracts a method's name from its symbol, such as "main.(*Queue).Push-fm".
func nameOfMethod(function reflect.Value, owner reflect.Type) (string, error) {
	whole, isBound := strings.CutSuffix(strings.ReplaceAll(runtime.FuncForPC(function.Pointer()).Name(), "[...]", ""),
		"-fm")
	dot := strings.LastIndexByte(whole, '.')
	before, name := whole[:max(dot, 0)], whole[dot+1:]
	ownerName, _, _ := strings.Cut(owner.Name(), "[")
	switch {
	// Any other receiver was copied in main, or may be replaced by a restore.
	case isBound && !strings.HasSuffix(before, ".(*"+ownerName+")"):
		return name, fmt.Errorf("the method would use a stale copy of the state; give it the receiver *%s", ownerName)
	case !isBound && strings.Trim(strings.TrimPrefix(name, "func"), "0123456789") == "":
		return name, fmt.Errorf("a function literal has no name; make it a method of *%s", ownerName)
	}
	return name, nil
}

// inspect validates the method's signature, and records its argument and result types.
func (m *Method) inspect() (err error) {
	t := m.function.Type()
	results := t.NumOut()
	if m.mayRefuse = results > 0 && t.Out(results-1) == reflect.TypeFor[error](); m.mayRefuse {
		results--
	}
	switch {
	case (m.name == onStart || m.name == onMembers) && m.kind != timerMethod:
		return errors.New("only Coracle may call this method; declare it with coracle.Timer")
	case t.NumIn() > 1 || t.NumIn() == 1 && t.In(0).Kind() != reflect.Struct:
		return fmt.Errorf("invalid signature %v: a method must take one struct of arguments, or nothing", t)
	case results > 1 || results == 1 && t.Out(0).Implements(reflect.TypeFor[error]()):
		return fmt.Errorf("invalid signature %v: a method must return a result, an error, both, or nothing", t)
	}
	if results == 1 {
		m.result = newVariable(t.Out(0))
	}
	if t.NumIn() == 1 {
		if m.arguments, err = argumentsOf(t.In(0)); err != nil {
			return err
		}
		commandTypes = append(commandTypes, t.In(0))
	}
	return checkName(m.name)
}

func checkName(name string) error {
	isInvalid := func(c rune) bool {
		return c > unicode.MaxASCII || c != '_' && !unicode.IsLetter(c) && !unicode.IsDigit(c)
	}
	if name == "" || len(name) > maxNameBytes || unicode.IsDigit(rune(name[0])) ||
		strings.ContainsFunc(name, isInvalid) {
		return fmt.Errorf("%q is not a valid name: expected 1 to %d characters from a-z, A-Z, 0-9 and _, not "+
			"starting with a digit", name, maxNameBytes)
	}
	return nil
}

// snakeCase converts UserIDs to user_ids, and HTTPPort to http_port.
func snakeCase(name string) string {
	letters := []rune(name)
	isLower := func(at int) bool { return at < len(letters) && unicode.IsLower(letters[at]) }
	var made []rune
	for at, letter := range letters {
		if at > 0 && unicode.IsUpper(letter) && letters[at-1] != '_' {
			beginsWord := isLower(at+1) && (letters[at+1] != 's' || isLower(at+2))
			if beginsWord || !unicode.IsUpper(letters[at-1]) {
				made = append(made, '_')
			}
		}
		made = append(made, unicode.ToLower(letter))
	}
	return string(made)
}

// known lists the methods of the given kinds, for error messages.
func (s *service) known(kinds ...methodKind) string {
	var names []string
	for _, m := range s.methods {
		if slices.Contains(kinds, m.kind) {
			names = append(names, m.name)
		}
	}
	return joinNames(names)
}

func joinNames(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}
