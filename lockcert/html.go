package lockcert

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"
	"strings"
	"time"
)

//go:embed report.html
var reportTemplate string

// maxDrawn bounds the unmarked calls in a drawing. The page has all of them as text.
const maxDrawn = 24

type page struct {
	*Report
	Verdict, Class, Totals string
	Heads                  []string
	Rows                   []matrixRow
	Examples               []example
}

type matrixRow struct {
	Check, Promise string
	Cells          []matrixCell
}

type matrixCell struct{ Word, Class, Anchor, Note string }

type example struct {
	Result
	Anchor, Where string
	Ticks         []tick
	Bars          []bar
	Omitted       int
	Text          string
}

// tick and bar have positions in percent of the time axis.
type tick struct {
	X            float64
	Label, Align string
}

type bar struct {
	X, Width          float64
	Who, Mount, Times string
	Colour            int
	Call, Answer      string
	Mark              string
	Open, Instant     bool // it has not returned; it is something done to the worker
}

// WriteHTML prints one page that needs no other file, with a timeline for each counter-example.
func (r *Report) WriteHTML(w io.Writer) error {
	t, err := template.New("report").Parse(reportTemplate)
	if err != nil {
		return err
	}
	p := page{Report: r, Verdict: r.verdict(), Class: "ok", Totals: r.totals()}
	if r.Error != "" {
		p.Class = "other"
	} else if !r.Conformant() {
		p.Class = "fail"
	}
	for _, place := range r.Places {
		p.Heads = append(p.Heads, placeNames[place])
	}
	for _, x := range r.Results {
		if r.beginsRow(x) {
			p.Rows = append(p.Rows, r.matrixRow(x))
		}
	}
	for _, apart := range []bool{false, true} {
		for _, x := range r.Results {
			if x.Status == Fail && x.Apart == apart {
				p.Examples = append(p.Examples, r.example(x))
			}
		}
	}
	return t.Execute(w, p)
}

func (x *Result) anchor() string { return strings.ReplaceAll(x.Check, "/", "-") + "-" + x.Place }

func (r *Report) matrixRow(first Result) matrixRow {
	row := matrixRow{Check: first.Check, Promise: first.Promise}
	for _, place := range r.Places {
		cell := matrixCell{Word: "not run", Class: "other"}
		if i := r.find(first.Check, place); i >= 0 {
			x := &r.Results[i]
			cell.Word = x.word()
			switch {
			case x.Status == Pass:
				cell.Class = "ok"
			case x.Status == Skip:
				cell.Note = x.Detail
			case x.Apart:
				cell.Anchor = x.anchor()
			default:
				cell.Anchor, cell.Class = x.anchor(), "fail"
			}
		}
		row.Cells = append(row.Cells, cell)
	}
	return row
}

func (r *Report) example(x Result) example {
	ex := example{Result: x, Anchor: x.anchor(), Where: placeNames[x.Place], Text: strings.Join(Timeline(x.Trace), "\n")}
	var drawn []Event
	for i, e := range x.Trace {
		if i >= len(x.Trace)-maxDrawn || e.mark != "" || e.Ret == 0 {
			drawn = append(drawn, e)
		}
	}
	ex.Omitted = len(x.Trace) - len(drawn)
	if len(drawn) == 0 {
		return ex
	}
	from, to := timeSpan(drawn)
	if slices.ContainsFunc(drawn, func(e Event) bool { return e.Ret == 0 }) {
		to += (to-from)/8 + 1 // room for a call that began last and has not returned
	}
	percent := func(ns int64) float64 { return float64((ns-from)*10_000/(to-from)) / 100 }
	ms := func(ns int64) string { return fmt.Sprintf("%.3f ms", float64(ns-from)/float64(time.Millisecond)) }
	ex.Ticks = []tick{{0, "0", "start"}, {50, ms((from + to) / 2), "middle"}, {100, ms(to), "end"}}
	const thinnest = 0.8
	for _, e := range drawn {
		b := bar{Who: "*", Call: e.String(), Mark: e.mark, Open: e.Ret == 0, Instant: e.Call == e.Ret}
		end := e.Ret
		b.Times = ms(e.Call) + " to " + ms(end)
		if b.Open {
			end, b.Times = to, "from "+ms(e.Call)
		}
		b.X = min(percent(e.Call), 100-thinnest)
		b.Width = max(percent(from+end-e.Call), thinnest)
		if e.Worker != disturber {
			b.Who, b.Colour = fmt.Sprintf("%c@%d", 'A'+e.Worker, e.Mount), 1+e.Worker%6
			if e.Mount < len(r.Dirs) {
				b.Mount = r.Dirs[e.Mount]
			}
			if !b.Instant {
				b.Answer = e.result()
			}
		}
		ex.Bars = append(ex.Bars, b)
	}
	return ex
}
