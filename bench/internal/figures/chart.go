package figures

import (
	"fmt"
	"html"
	"strings"
)

// The chart is a grid of panels, one for each workload. Lengths are in pixels.
const (
	chartColumns = 2
	margin       = 20
	headerHeight = 62
	panelWidth   = 400
	titleHeight  = 22
	panelGap     = 14
	nameWidth    = 108
	longestBar   = 200
	barHeight    = 13
	barPitch     = 17
)

// The chart paints its own background, because an image cannot know the theme of the page around it.
const chartStyle = `<style>
text { font: 12px sans-serif; fill: #1f2328 }
.title { font-size: 13px; font-weight: bold }
.heading { font-size: 15px; font-weight: bold }
.page { fill: #ffffff; stroke: #d0d7de }
.ours { fill: #0969da }
.rival { fill: #8c959f }
@media (prefers-color-scheme: dark) {
  text { fill: #e6edf3 }
  .page { fill: #0d1117; stroke: #30363d }
  .ours { fill: #4493f8 }
}
</style>
`

// chart draws the peers' rates as an SVG image.
func chart(r results, rows []workload) string {
	panelHeight := titleHeight + len(r.Peers)*barPitch + panelGap
	panelRows := (len(rows) + chartColumns - 1) / chartColumns
	width := 2*margin + chartColumns*panelWidth
	height := headerHeight + panelRows*panelHeight + margin/2

	var svg strings.Builder
	fmt.Fprintf(&svg, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d">`+"\n", width, height)
	svg.WriteString(chartStyle)
	fmt.Fprintf(&svg, `<rect class="page" x="0.5" y="0.5" width="%d" height="%d" rx="6"/>`+"\n", width-1, height-1)
	svg.WriteString(label("heading", margin, 28, "Speed with three replicas: longer is faster"))
	svg.WriteString(label("note", margin, 46, fmt.Sprintf(
		"Clients and servers share one machine with %d cores. Each workload has its own scale.", r.Machine.Cores)))
	for i, w := range rows {
		svg.WriteString(panel(r.Peers, w, margin+i%chartColumns*panelWidth, headerHeight+i/chartColumns*panelHeight))
	}
	svg.WriteString("</svg>\n")
	return svg.String()
}

// panel gives the fastest peer the longest bar. A peer with a fault gets that word in place of a bar.
func panel(peers []peerResults, w workload, left, top int) string {
	var fastest float64
	for _, p := range peers {
		fastest = max(fastest, p.Workloads[w.name].Rate)
	}
	svg := label("title", left, top+14, w.title)
	for i, p := range peers {
		s := p.Workloads[w.name]
		x := left + nameWidth
		y := top + titleHeight + i*barPitch
		baseline := y + barHeight - 2
		svg += label("name", left, baseline, p.Title)
		if s.Fault != "" {
			svg += label("value", x, baseline, s.Fault)
			continue
		}
		class := "ours"
		if p.Rival {
			class = "rival"
		}
		length := max(1, int(longestBar*s.Rate/fastest+0.5))
		svg += fmt.Sprintf(`<rect class="%s" x="%d" y="%d" width="%d" height="%d"/>`+"\n", class, x, y, length, barHeight)
		svg += label("value", x+length+6, baseline, number(s.Rate, 3)+w.unit)
	}
	return svg
}

func label(class string, x, baseline int, text string) string {
	return fmt.Sprintf(`<text class="%s" x="%d" y="%d">%s</text>`+"\n", class, x, baseline, html.EscapeString(text))
}
