package testplan

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Path is where the table is, from the root of the repository.
const Path = ".ci/tests.txt"

const header = `# Every test with its tier and its measured time in seconds: elapsed, and CPU of all its processes.
# Edit tiers by hand. make times adds new tests and records the times of the runs since its last use.
# The times of a row with ~ are estimates that no run has replaced yet. See docs/internals/testing.md.
#
# tier    wall     cpu  suite    name
`

// Table lists rows, each key once.
type Table []Row

// Parse reads a table. Of rows with the same key, the last counts.
func Parse(text string) (Table, error) {
	var table Table
	for i, line := range strings.Split(text, "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		row, err := parseRow(fields)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		table = slices.DeleteFunc(table, func(r Row) bool { return r.Key == row.Key })
		table = append(table, row)
	}
	return table, nil
}

func parseRow(fields []string) (Row, error) {
	if len(fields) < 5 {
		return Row{}, fmt.Errorf("want tier, wall, cpu, suite and name, got %q", fields)
	}
	row := Row{Tier: Tier(fields[0]), Key: Key{Suite(fields[3]), strings.Join(fields[4:], " ")}}
	if !slices.Contains(tiers, row.Tier) {
		return Row{}, fmt.Errorf("the tier %q is not one of %v", row.Tier, tiers)
	}
	if !slices.Contains(Suites, row.Suite) {
		return Row{}, fmt.Errorf("the suite %q is not one of %v", row.Suite, Suites)
	}
	if row.Tier != Rotate && (row.Tier == InMode) != slices.Contains(Modes, row.Suite) {
		return Row{}, fmt.Errorf("the tier %q is for the suites %v, which have only it and %q", InMode, Modes, Rotate)
	}
	var err error
	wall, estimated := strings.CutPrefix(fields[1], "~")
	row.Estimated = estimated
	if row.Wall, err = parseSeconds(wall); err != nil {
		return Row{}, err
	}
	if row.CPU, err = parseSeconds(fields[2]); err != nil {
		return Row{}, err
	}
	return row, nil
}

func parseSeconds(text string) (time.Duration, error) {
	const longest = 24 * 60 * 60
	seconds, err := strconv.ParseFloat(text, 64)
	if inRange := seconds >= 0 && seconds <= longest; err != nil || !inRange {
		return 0, fmt.Errorf("%q is not a number of seconds from 0 to %d", text, longest)
	}
	return time.Duration(seconds * float64(time.Second)), nil
}

// Line is the row as the table has it.
func (r Row) Line() string {
	wall := fmt.Sprintf("%.1f", r.Wall.Seconds())
	if r.Estimated {
		wall = "~" + wall
	}
	return fmt.Sprintf("%-6s %7s %7.1f  %-7s  %s\n", r.Tier, wall, r.CPU.Seconds(), r.Suite, r.Name)
}

// Format is the text of the table, sorted by suite and name.
func (t Table) Format() string {
	sorted := slices.SortedFunc(slices.Values(t), func(a, b Row) int {
		bySuite := slices.Index(Suites, a.Suite) - slices.Index(Suites, b.Suite)
		return cmp.Or(bySuite, strings.Compare(a.Name, b.Name))
	})
	var text strings.Builder
	text.WriteString(header)
	for _, r := range sorted {
		text.WriteString(r.Line())
	}
	return text.String()
}

// Where returns the rows for which keep is true.
func (t Table) Where(keep func(Row) bool) Table {
	return slices.DeleteFunc(slices.Clone(t), func(r Row) bool { return !keep(r) })
}

func (t Table) has(key Key) bool {
	return slices.ContainsFunc(t, func(r Row) bool { return r.Key == key })
}

// SplitOff returns the tests of a package's row that have rows of their own.
func (t Table) SplitOff(key Key) (tests []string) {
	for _, r := range t {
		pkg, test := r.Split()
		if r.Suite == key.Suite && pkg == key.Name && test != "" {
			tests = append(tests, test)
		}
	}
	return tests
}

// Merge returns the table for the tests that the source has. It also returns the rows that it
// added, which have no time yet, and those that it removed.
func (t Table) Merge(source Source) (merged, added, removed Table) {
	for _, r := range t {
		if _, exists := source[r.Key]; exists {
			merged = append(merged, r)
		} else {
			removed = append(removed, r)
		}
	}
	for _, key := range source.keys() {
		if source[key].NeedsRow && !t.has(key) {
			added = append(added, NewRow(key))
		}
	}
	return append(merged, added...), added, removed
}

// NewRow returns the row of a test that has not been measured.
func NewRow(key Key) Row {
	switch {
	case slices.Contains(Modes, key.Suite):
		return Row{Key: key, Tier: InMode}
	case key.Suite == Unit || key.Suite == Race || key.Suite == Mount:
		return Row{Key: key, Tier: Always}
	default:
		return Row{Key: key, Tier: Rotate}
	}
}

// WithTimes returns the table with the times of those rows that were measured.
func (t Table) WithTimes(measured Table) Table {
	table := slices.Clone(t)
	for _, m := range measured {
		if i := slices.IndexFunc(table, func(r Row) bool { return r.Key == m.Key }); i >= 0 {
			table[i].Wall = m.Wall
			table[i].CPU = m.CPU
			table[i].Estimated = m.Estimated
		}
	}
	return table
}
