package native

// Keeps the tables that an upgrade has replaced, so that the previous machine can return before the first write.

import (
	"maps"
	"slices"
	"strings"
)

const catalogTable = ".catalog"

type retainedTable struct {
	oldMachine, newMachine string
	// before has the table and its indexes.
	before       map[string][]row
	catalogEntry []byte
}

func ownerOf(name string) string {
	table, _, _ := strings.Cut(name, ".")
	return table
}

// setRetained can be undone like a write.
func (s *Store) setRetained(table string, retained *retainedTable) {
	if before := s.retained[table]; before != retained {
		s.undos = append(s.undos, func() { s.retained[table] = before })
		s.retained[table] = retained
	}
}

// Replace calls convert, and retains the previous contents of the table and its indexes.
func (s *Store) Replace(table string, convert func()) {
	retained := &retainedTable{s.previousMachine, s.machine, map[string][]row{}, s.Get(catalogTable, table)[4:]}
	for name, rows := range s.tables {
		if ownerOf(name) == table {
			retained.before[name] = slices.Clone(rows)
		}
	}
	convert()
	s.setRetained(table, retained)
}

// SwitchTo gives a machine the tables that were retained for that machine, and releases those of an earlier upgrade.
func (s *Store) SwitchTo(machine string) {
	previous := s.machine
	s.undos = append(s.undos, func() { s.machine = previous })
	s.previousMachine, s.machine = previous, machine
	for table, retained := range s.retained {
		if retained == nil || retained.newMachine == machine {
			continue
		}
		if s.setRetained(table, nil); retained.oldMachine != machine {
			continue
		}
		for _, name := range slices.Collect(maps.Keys(s.tables)) {
			if ownerOf(name) == table {
				s.Clear(name)
			}
		}
		for name, rows := range retained.before {
			s.write(name, 0, 0, rows...)
		}
		s.Put(catalogTable, table, 0, retained.catalogEntry)
	}
}
