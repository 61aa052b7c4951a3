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

// panel is a group of bars with one scale.
type panel struct {
	title string
	bars  []bar
}

// bar has only its text if its value is 0.
type bar struct {
	name, text string
	value      float64
	rival      bool
}

// chart draws the peers' rates. A peer with a fault gets that word in place of a bar.
func chart(r results, rows []workload) string {
	var panels []panel
	for _, w := range rows {
		p := panel{title: w.title}
		for _, peer := range r.Peers {
			s := peer.Workloads[w.name]
			b := bar{name: peer.Title, text: s.Fault, rival: peer.Rival}
			if s.Fault == "" {
				b.value = s.Rate
				b.text = number(s.Rate, 3) + w.unit
			}
			p.bars = append(p.bars, b)
		}
		panels = append(panels, p)
	}
	note := fmt.Sprintf("Clients and servers share one machine with %d cores. Each workload has its own scale.", r.Machine.Cores)
	return draw("Speed with three replicas: longer is faster", note, panels)
}

// draw makes an SVG image of panels that have equally many bars.
func draw(heading, note string, panels []panel) string {
	panelHeight := titleHeight + len(panels[0].bars)*barPitch + panelGap
	panelRows := (len(panels) + chartColumns - 1) / chartColumns
	width := 2*margin + chartColumns*panelWidth
	height := headerHeight + panelRows*panelHeight + margin/2

	var svg strings.Builder
	fmt.Fprintf(&svg, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d">`+"\n", width, height)
	svg.WriteString(chartStyle)
	fmt.Fprintf(&svg, `<rect class="page" x="0.5" y="0.5" width="%d" height="%d" rx="6"/>`+"\n", width-1, height-1)
	svg.WriteString(label("heading", margin, 28, heading))
	svg.WriteString(label("note", margin, 46, note))
	for i, p := range panels {
		svg.WriteString(p.draw(margin+i%chartColumns*panelWidth, headerHeight+i/chartColumns*panelHeight))
	}
	svg.WriteString("</svg>\n")
	return svg.String()
}

// draw gives the highest value the longest bar.
func (p panel) draw(left, top int) string {
	var highest float64
	for _, b := range p.bars {
		highest = max(highest, b.value)
	}
	svg := label("title", left, top+14, p.title)
	for i, b := range p.bars {
		x := left + nameWidth
		y := top + titleHeight + i*barPitch
		baseline := y + barHeight - 2
		svg += label("name", left, baseline, b.name)
		if b.value == 0 {
			svg += label("value", x, baseline, b.text)
			continue
		}
		class := "ours"
		if b.rival {
			class = "rival"
		}
		length := max(1, int(longestBar*b.value/highest+0.5))
		svg += fmt.Sprintf(`<rect class="%s" x="%d" y="%d" width="%d" height="%d"/>`+"\n", class, x, y, length, barHeight)
		svg += label("value", x+length+6, baseline, b.text)
	}
	return svg
}

func label(class string, x, baseline int, text string) string {
	return fmt.Sprintf(`<text class="%s" x="%d" y="%d">%s</text>`+"\n", class, x, baseline, html.EscapeString(text))
}
