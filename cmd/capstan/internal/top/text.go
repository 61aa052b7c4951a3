package top

import (
	"cmp"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"slices"

	"github.com/capstan-fs/capstan/internal/base/printable"
)

// The columns of a table: figures, then names.
var headings = cells{"OPS/S", "READ/S", "WRITE/S", "WAITING", "MOSTLY", "USER", "JOB", "CLIENT", "DIRECTORY"}

const (
	figureColumns = 4
	userColumn    = 5
	jobColumn     = 6 // only in a frame with a table by job
	minNameWidth  = 9
)

type cells []string

// Lines formats the frame for a terminal. It shortens names to fit the width, unless that is 0.
func (f Frame) Lines(width int) []string {
	lines := []string{printable.Escape(fmt.Sprintf("%s  %s  %s ops/s, read %s/s, write %s/s, waiting %s  (%.0f s)", f.Time.Format(time.TimeOnly),
		f.Under, count(f.Total.Ops), size(f.Total.Read), size(f.Total.Write), count(f.Total.Waiting), f.Seconds))}
	for _, note := range f.Notes {
		lines = append(lines, "note: "+printable.Escape(note))
	}
	showsJobs := slices.ContainsFunc(f.Tables, func(t Table) bool { return strings.Contains(t.By, "job") })
	shown := func(c cells) cells {
		if showsJobs {
			return c
		}
		return slices.Delete(c, jobColumn, jobColumn+1)
	}
	tables := make([][]cells, len(f.Tables))
	for i, t := range f.Tables {
		tables[i] = []cells{shown(slices.Clone(headings))}
		for _, r := range t.Rows {
			tables[i] = append(tables[i], shown(r.cells()))
		}
	}
	widths := columnWidths(tables, width)
	for i, t := range f.Tables {
		title := "By " + strings.NewReplacer("dir", "directory", ",", " and ").Replace(t.By)
		if t.Omitted > 0 {
			title += fmt.Sprintf(" (%d of %d)", len(t.Rows), len(t.Rows)+t.Omitted)
		}
		lines = append(lines, "", title)
		for _, row := range tables[i] {
			lines = append(lines, row.line(widths))
		}
	}
	return lines
}

func (r Row) cells() cells {
	dir := cmp.Or(r.Path, "(unknown)")
	if r.Below {
		dir = strings.TrimSuffix(dir, "/") + "/**"
	}
	c := cells{count(r.Ops), size(r.Read), size(r.Write), count(r.Waiting), cmp.Or(largest(r.ByOp), "-"),
		andMore(r.User, r.Users), andMore(cmp.Or(r.Job, "-"), r.Jobs), andMore(cmp.Or(r.Host, r.Client, "(others)"), r.Clients), dir}
	for i := range c {
		c[i] = printable.Escape(c[i])
	}
	return c
}

func andMore(name string, n int) string {
	if n > 1 {
		return fmt.Sprintf("%s +%d", name, n-1)
	}
	return name
}

// columnWidths fits all tables alike. It takes what is too much from the widest names.
func columnWidths(tables [][]cells, limit int) (widths []int) {
	if len(tables) == 0 {
		return nil
	}
	widths = make([]int, len(tables[0][0]))
	total := 2 * (len(widths) - 1)
	for i := range widths {
		for _, table := range tables {
			for _, row := range table {
				widths[i] = max(widths[i], utf8.RuneCountInString(row[i]))
			}
		}
		total += widths[i]
	}
	for ; limit > 0 && total > limit; total-- {
		widest := userColumn
		for i := userColumn; i < len(widths); i++ {
			if widths[i] > widths[widest] {
				widest = i
			}
		}
		if widths[widest] <= minNameWidth {
			break
		}
		widths[widest]--
	}
	return widths
}

func (c cells) line(widths []int) string {
	for i, width := range widths {
		if runes := []rune(c[i]); len(runes) > width {
			head := (width - 1) / 2
			c[i] = string(runes[:head]) + "…" + string(runes[len(runes)-(width-1-head):])
		}
		switch {
		case i < figureColumns:
			c[i] = fmt.Sprintf("%*s", width, c[i])
		case i < len(c)-1:
			c[i] = fmt.Sprintf("%-*s", width, c[i])
		}
	}
	return strings.Join(c, "  ")
}

func count(x float64) string {
	if x >= 0.05 && x < 9.95 {
		return fmt.Sprintf("%.1f", x)
	}
	return fmt.Sprintf("%.0f", x)
}

// size formats bytes as ls -h does.
func size(x float64) string {
	units := []string{"", "K", "M", "G", "T"}
	for ; x >= 1024 && len(units) > 1; x /= 1024 {
		units = units[1:]
	}
	return count(x) + units[0]
}
