package sessiontable

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/scene"
)

// page is written by make docs, from the tables and testdata/page.md.
const page = "../../../docs/reference/session-tables.md"

func (g grid) markdown() string {
	line := func(cells []string) string {
		return "| " + strings.ReplaceAll(strings.Join(cells, " | "), ",", ", ") + " |"
	}
	lines := []string{line(g.columns), strings.Repeat("|---", len(g.columns)) + "|"}
	for _, row := range g.rows {
		lines = append(lines, line(row))
	}
	return strings.Join(lines, "\n")
}

func exploredMarkdown() string {
	g := grid{columns: []string{"hosts ask for", "states"}}
	for _, m := range models {
		g.rows = append(g.rows, []string{m.name, fmt.Sprint(m.states)})
	}
	return g.markdown()
}

func TestPageIsFresh(t *testing.T) {
	template, err := os.ReadFile("testdata/page.md")
	if err != nil {
		t.Fatal(err)
	}
	x := realTables()
	want := strings.NewReplacer(
		"{{rank states}}", x.rankStates.markdown(),
		"{{rank moves}}", x.rankMoves.markdown(),
		"{{client states}}", x.clientStates.markdown(),
		"{{client moves}}", x.clientMoves.markdown(),
		"{{explored}}", exploredMarkdown(),
		"{{unexplored}}", "- "+strings.Join(unexplored, "\n- "),
	).Replace(string(template))
	if scene.Rewriting() {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if have, err := os.ReadFile(page); err != nil || string(have) != want {
		t.Fatalf("%s does not show the tables (%v): run make docs and read the diff", page, err)
	}
}
