package coracle

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// A checker finds the parts of a type that cannot be saved in a snapshot.
type checker struct {
	seen   map[checked]bool
	faults []string
	// readsOnly is true if a visited type has an unmarshal method but no marshal method.
	readsOnly bool
}

type checked struct {
	plan *plan
	// trusted is true inside a type whose UnmarshalJSON may restore unexported fields. Each save verifies that it does.
	trusted bool
}

// checkState checks the type of a state and all registered types.
func checkState(state *plan) *checker {
	for _, t := range slices.Concat(registered, commandTypes) {
		planOf(t)
	}
	c := &checker{seen: map[checked]bool{}}
	c.check(state, state.name, false)
	for _, t := range registered {
		if named[nameOf(t)] != t {
			c.report(nameOf(t), "two types have this name; rename one")
		}
		c.check(planOf(t), nameOf(t), false)
	}
	return c
}

// canBeSaved reports whether values of a type can be written field by field.
func canBeSaved(p *plan) bool {
	can, known := savable[p]
	if !known {
		c := checker{seen: map[checked]bool{}}
		c.check(p, "", true)
		can = len(c.faults) == 0
		savable[p] = can
	}
	return can
}

var savable = map[*plan]bool{}

func (c *checker) err() error {
	if len(c.faults) == 0 {
		return nil
	}
	return faultsOnOneLine("the state cannot be saved", c.faults)
}

func (c *checker) report(path, format string, values ...any) {
	c.faults = append(c.faults, path+": "+fmt.Sprintf(format, values...))
}

const excludeHint = "exclude the field with the tag `json:\"-\"`"

func (c *checker) check(p *plan, path string, trusted bool) {
	switch {
	case p.paired:
		return
	case p.kind == kindTable:
		c.report(path, "a table is not allowed here; make it a field of the struct passed to coracle.Serve")
		return
	case p.kind == kindNone:
		c.report(path, "a %v cannot be encoded; %s", p.typ, excludeHint)
		return
	case p.kind == kindInterface && !isImplemented(p.typ):
		c.report(path, "no registered type implements %s; "+
			"call coracle.Register[TYPE]() for each implementation before Serve or Run", p.name)
		return
	case p.kind == kindStruct && !trusted && !p.readsOnly && isForeign(p.typ) && hasPrivate(p):
		c.report(path, "%v has fields that are not exported; define its encoding with coracle.Hook, or %s",
			p.typ, excludeHint)
		return
	}
	// Only named types can be recursive. Unnamed types are checked at every occurrence, so that each is reported.
	if p.typ.Name() != "" {
		if c.seen[checked{p, trusted}] {
			return
		}
		c.seen[checked{p, trusted}] = true
	}
	c.readsOnly = c.readsOnly || p.readsOnly
	trusted = trusted || p.readsOnly
	if p.key != nil {
		c.check(p.key, path+"[key]", trusted)
	}
	if p.kind == kindPointer || p.kind == kindHook {
		c.check(p.elem, path, trusted)
	} else if p.elem != nil {
		c.check(p.elem, path+"[]", trusted)
	}
	for _, f := range p.all {
		switch path := path + "." + f.selector; {
		case f.role == excluded || f.flat || f.isStored && served != nil && p.typ == served.owner:
		case f.role == private && !trusted:
			c.report(path, "the field is not exported; capitalise its name, or %s", excludeHint)
		default:
			c.check(f.plan, path, trusted)
		}
	}
}

func isImplemented(iface reflect.Type) bool {
	for _, t := range named {
		if t.Kind() != reflect.Interface && reflect.PointerTo(t).Implements(iface) {
			return true
		}
	}
	return false
}

// isForeign reports whether a type is defined outside the plugin's own module.
func isForeign(t reflect.Type) bool {
	module := strings.TrimSuffix(reflect.TypeFor[plan]().PkgPath(), "coracle")
	return t.Name() != "" && t.PkgPath() != "main" && !strings.HasPrefix(t.PkgPath()+"/", module)
}

func hasPrivate(p *plan) bool {
	for _, f := range p.all {
		if f.role == private {
			return true
		}
	}
	return false
}
