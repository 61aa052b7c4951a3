package locker

import (
	"slices"
	"strings"
)

// Coverage counts how often locks entered each row. A Local lock has only one, so there each hold
// counts.
type Coverage struct{ entered [numTypes][noState]uint64 }

func (c *Coverage) count(l *Lock) {
	if c != nil {
		c.entered[l.typ][l.state]++
	}
}

// Entered returns the count of a row, and the types of the locks that entered it.
func (c *Coverage) Entered(table *Table, s State) (n uint64, by []Type) {
	for t := range numTypes {
		if t.Table() == table && c.entered[t][s] > 0 {
			n, by = n+c.entered[t][s], append(by, t)
		}
	}
	return n, by
}

// reserved lists the rows that are model-checked, but that no rank enters.
var reserved = []struct{ class, states, reason string }{
	{"simple", "excl sync>excl lock>excl excl>sync excl>lock",
		"clients are not issued Ax, Lx or Xx: Fx on a directory covers the attributes of its entries"},
	{"simple", "xlockdone", "only a truncation keeps an xlock after its reply, and that is on ifile"},
	{"scatter", "lock>mix",
		"inest gets replicas only on its way to tsyn, and idft rests in sync until it has some"},
	{"scatter", "tsyn>sync", "only the auth rank reads inest, so a gathered value is never published"},
}

// Reserved says why no rank enters a row. It is empty for the rows in use.
func (t *Table) Reserved(s State) string {
	for _, r := range reserved {
		if r.class == t.Class && slices.Contains(strings.Fields(r.states), t.Rows[s].Name) {
			return r.reason
		}
	}
	return ""
}
