package scale

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
)

// column is one figure of a result.
type column struct {
	title    string
	decimals int
	value    func(result) float64
}

func columns() []column {
	micros := func(d time.Duration) float64 { return d.Seconds() * 1e6 }
	cols := []column{{"wall µs", 0, func(r result) float64 { return micros(r.wall) }}}
	for p, name := range roleNames {
		cols = append(cols, column{name + " µs", 0, func(r result) float64 { return micros(r.cpu[p]) }})
	}
	for c, info := range costs {
		cols = append(cols, column{info.name, 1, func(r result) float64 { return r.counted[c] }})
	}
	for p, name := range roleNames {
		cols = append(cols, column{name + " MiB", 0, func(r result) float64 { return float64(r.resident[p]) / (1 << 20) }})
	}
	return append(cols,
		column{"step ms", 1, func(r result) float64 { return micros(r.longestStep) / 1000 }},
		column{"p99 ms", 1, func(r result) float64 { return micros(r.p99) / 1000 }})
}

// printRuns prints a line for each operation and size. A later size is followed by its ratios to the
// first.
func printRuns(title string, runs []run) error {
	if len(runs) == 0 {
		return nil
	}
	cols := columns()
	var table strings.Builder
	line := func(op, size string, cell func(column) string) {
		fmt.Fprintf(&table, "%-26s\t%s\t", op, size)
		for _, col := range cols {
			table.WriteString(cell(col) + "\t")
		}
		table.WriteByte('\n')
	}
	line("operation", "size", func(col column) string { return col.title })
	for i, base := range runs[0].results {
		for k, run := range runs {
			if i >= len(run.results) {
				continue
			}
			r := run.results[i]
			line(r.op, fmt.Sprint(run.size), func(col column) string { return fmt.Sprintf("%.*f", col.decimals, col.value(r)) })
			if k > 0 {
				line("", ratio(float64(runs[0].size), float64(run.size)), func(col column) string { return ratio(col.value(base), col.value(r)) })
			}
		}
	}
	var out strings.Builder // one write, because other processes may print too
	aligned := tabwriter.NewWriter(&out, 0, 0, 2, ' ', tabwriter.AlignRight)
	if _, err := io.WriteString(aligned, table.String()); err != nil {
		return err
	}
	if err := aligned.Flush(); err != nil {
		return err
	}
	_, err := fmt.Printf("\n%s\n%s", title, out.String())
	return err
}

func ratio(base, value float64) string {
	if base < 0.05 { // printed as 0
		return "-"
	}
	return fmt.Sprintf("%.1fx", value/base)
}
