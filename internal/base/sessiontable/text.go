package sessiontable

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/must"
)

// A grid is a table as it is typed: a line of column names, then a line for each row. A bad cell
// panics when the program starts.
type grid struct {
	columns []string
	rows    [][]string
}

func parseGrid(text string) grid {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	g := grid{columns: strings.Fields(lines[0])}
	for _, line := range lines[1:] {
		cells := strings.Fields(line)
		must.Holdf(len(cells) == len(g.columns), "session table: %q does not have %d cells", line, len(g.columns))
		g.rows = append(g.rows, cells)
	}
	return g
}

func (g grid) cell(row int, column string) string { return g.rows[row][indexOf(g.columns, column)] }

// flag reads a cell that says "yes" or "-".
func (g grid) flag(row int, column string) bool {
	return indexOf([]string{"-", "yes"}, g.cell(row, column)) == 1
}

// requireStates checks that the rows are those of the named states, in their order.
func (g grid) requireStates(names []string) {
	must.Holdf(len(g.rows) == len(names), "session table: %d rows for %d states", len(g.rows), len(names))
	for i, name := range names {
		must.Holdf(g.cell(i, "state") == name, "session table: row %d is not that of %s", i, name)
	}
}

func indexOf(names []string, name string) uint8 {
	i := slices.Index(names, name)
	must.Holdf(i >= 0, "session table: %q is none of %v", name, names)
	return uint8(i)
}

// moves has the next state for each state and event, plus one. Zero means that the event does nothing.
type moves [][]uint8

// parseMoves reads a grid with the columns from, on and to. The first lists states with commas.
func parseMoves(g grid, states, events []string) moves {
	m := make(moves, len(states))
	for i := range m {
		m[i] = make([]uint8, len(events))
	}
	for i := range g.rows {
		event := indexOf(events, g.cell(i, "on"))
		for from := range strings.SplitSeq(g.cell(i, "from"), ",") {
			next := &m[indexOf(states, from)][event]
			must.Holdf(*next == 0, "session table: %s has two moves on %s", from, events[event])
			*next = indexOf(states, g.cell(i, "to")) + 1
		}
	}
	return m
}

func (m moves) next(state, event uint8) (to uint8, found bool) {
	if next := m[state][event]; next != 0 {
		return next - 1, true
	}
	return state, false
}
