package latency

import (
	"fmt"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// runs holds one peer's samples of one row.
type runs []sample

func (rs runs) median(rtt time.Duration, value func(sample) float64) float64 {
	var values []float64
	for _, s := range rs {
		if s.RTT == rtt {
			values = append(values, value(s))
		}
	}
	return (rig.LowMedian(values) + rig.Median(values)) / 2
}

func millis(d time.Duration) float64 { return d.Seconds() * 1000 }

func (rs runs) msPerItem(rtt time.Duration) float64 {
	return rs.median(rtt, func(s sample) float64 { return millis(s.Took) / float64(s.Items) })
}

func (rs runs) p99(rtt time.Duration) float64 {
	return rs.median(rtt, func(s sample) float64 { return millis(s.P99) })
}

// column is repeated for each peer.
type column struct {
	title, format string
	value         func(runs) float64
}

// tables returns a Markdown table for the rows of files, and one for the streams.
func tables(selected []row, rtt time.Duration, peers []string, samples [][]sample) string {
	var files, streams []string
	for _, r := range selected {
		if r.stream {
			streams = append(streams, r.name)
		} else {
			files = append(files, r.name)
		}
	}
	at := fmt.Sprint(" at ", rtt)
	return table(files, peers, samples, []column{
		{"ms a file at 0", "%.2f", func(rs runs) float64 { return rs.msPerItem(0) }},
		{"ms a file" + at, "%.2f", func(rs runs) float64 { return rs.msPerItem(rtt) }},
		{"round trips", "%.2f", func(rs runs) float64 { return (rs.msPerItem(slopeRTT) - rs.msPerItem(0)) / millis(slopeRTT) }},
	}) + table(streams, peers, samples, []column{
		{"MiB/s at 0", "%.0f", func(rs runs) float64 { return 1000 / rs.msPerItem(0) }},
		{"MiB/s" + at, "%.0f", func(rs runs) float64 { return 1000 / rs.msPerItem(rtt) }},
		{"% kept", "%.0f", func(rs runs) float64 { return 100 * rs.msPerItem(0) / rs.msPerItem(rtt) }},
		{"p99 ms of 1 MiB at 0", "%.1f", func(rs runs) float64 { return rs.p99(0) }},
		{"p99 ms" + at, "%.1f", func(rs runs) float64 { return rs.p99(rtt) }},
	})
}

func table(names, peers []string, samples [][]sample, columns []column) string {
	if len(names) == 0 {
		return ""
	}
	text := "| workload |"
	for _, c := range columns {
		text += " " + c.title + ": " + strings.Join(peers, " | ") + " |"
	}
	text += "\n|---|" + strings.Repeat("--:|", len(columns)*len(peers)) + "\n"
	for _, name := range names {
		text += "| " + name + " |"
		for _, c := range columns {
			for _, ofPeer := range samples {
				var rs runs
				for _, s := range ofPeer {
					if s.Row == name {
						rs = append(rs, s)
					}
				}
				text += fmt.Sprintf(" "+c.format+" |", c.value(rs))
			}
		}
		text += "\n"
	}
	return text + "\n"
}
