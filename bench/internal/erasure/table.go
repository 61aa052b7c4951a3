package erasure

import (
	"slices"
	"strings"
)

// table has its rows in the order of their first results.
type table struct {
	peers []string
	rows  [][]string // the name, and a cell for each peer
}

func (t *table) set(name string, peer int, cell string) {
	i := slices.IndexFunc(t.rows, func(row []string) bool { return row[0] == name })
	if i < 0 {
		i, t.rows = len(t.rows), append(t.rows, append([]string{name}, make([]string, len(t.peers))...))
	}
	t.rows[i][1+peer] = cell
}

func (t *table) String() string {
	lines := []string{"| measure | " + strings.Join(t.peers, " | ") + " |", "|---|" + strings.Repeat("--:|", len(t.peers))}
	for _, row := range t.rows {
		lines = append(lines, "| "+strings.Join(row, " | ")+" |")
	}
	return strings.Join(lines, "\n") + "\n"
}
