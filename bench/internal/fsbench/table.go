package fsbench

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

// runs holds the rounds of one workload on one peer.
type runs []result

type peer struct {
	name string
	runs map[string]runs // by workload
}

type metric struct {
	title string
	value func(result) float64
}

var (
	cpuMetric   = metric{"CPU µs", func(r result) float64 { return r.CPU }}
	rateMetric  = metric{"per second", func(r result) float64 { return r.Rate }}
	p50Metric   = metric{"p50 µs", func(r result) float64 { return r.P50 }}
	p99Metric   = metric{"p99 µs", func(r result) float64 { return r.P99 }}
	spaceMetric = metric{"space, times the size", func(r result) float64 { return r.Space }}
)

// writeTables prints tables of CPU and rate, latency and space, and a list of failures. A failure of
// the first peer, which is the one under test, is also an error.
func writeTables(out io.Writer, args []string) error {
	if len(args) == 0 {
		return errors.New("table: need NAME=FILE for each peer")
	}
	var peers []peer
	var failures strings.Builder
	for _, arg := range args {
		p, err := loadPeer(arg)
		if err != nil {
			return err
		}
		peers = append(peers, p)
		failures.WriteString(p.failures())
	}
	_, err := fmt.Fprint(out, table(peers, cpuMetric, rateMetric), table(peers, p50Metric, p99Metric), table(peers, spaceMetric), &failures)
	if err == nil && peers[0].failures() != "" {
		err = fmt.Errorf("%s had errors or coherence violations", peers[0].name)
	}
	return err
}

func loadPeer(arg string) (peer, error) {
	name, file, ok := strings.Cut(arg, "=")
	if !ok {
		return peer{}, fmt.Errorf("table: %q is not NAME=FILE", arg)
	}
	data, err := os.ReadFile(file)
	if err != nil {
		return peer{}, err
	}
	p := peer{name, map[string]runs{}}
	for line := range bytes.Lines(data) {
		var r result
		if err := json.Unmarshal(line, &r); err != nil {
			return peer{}, fmt.Errorf("%s: %w", file, err)
		}
		p.runs[r.Name] = append(p.runs[r.Name], r)
	}
	return p, nil
}

func (p peer) failures() string {
	var b strings.Builder
	for _, w := range workloads {
		for i, r := range p.runs[w.name] {
			if r.Error != "" {
				fmt.Fprintf(&b, "- %s, %s, round %d: %s\n", p.name, w.name, i+1, r.Error)
			} else if r.Violations > 0 {
				fmt.Fprintf(&b, "- %s, %s, round %d: %d coherence violations\n", p.name, w.name, i+1, r.Violations)
			}
		}
	}
	return b.String()
}

// table has, for each metric, the first peer's median, then each other's and the ratio first/other.
// It omits the workloads for which no peer has the last metric.
func table(peers []peer, metrics ...metric) string {
	first, others := peers[0], peers[1:]
	head := []string{"workload"}
	for _, m := range metrics {
		head = append(head, first.name+" "+m.title)
		for _, p := range others {
			head = append(head, p.name, "ratio")
		}
	}
	var b strings.Builder
	for _, w := range workloads {
		if !slices.ContainsFunc(peers, func(p peer) bool { return p.runs[w.name].median(metrics[len(metrics)-1]) > 0 }) {
			continue
		}
		row, base := []string{w.name}, first.runs[w.name]
		for _, m := range metrics {
			row = append(row, base.cell(m))
			for _, p := range others {
				row = append(row, p.runs[w.name].cell(m), ratio(base, p.runs[w.name], m))
			}
		}
		fmt.Fprintf(&b, "| %s |\n", strings.Join(row, " | "))
	}
	if b.Len() == 0 {
		return ""
	}
	return fmt.Sprintf("| %s |\n|---|%s\n%s\n", strings.Join(head, " | "), strings.Repeat("---:|", len(head)-1), &b)
}

func (rs runs) failed() bool {
	return slices.ContainsFunc(rs, func(r result) bool { return r.Error != "" })
}

// median is 0 if there is no valid measurement.
func (rs runs) median(m metric) float64 {
	if len(rs) == 0 || rs.failed() {
		return 0
	}
	var values []float64
	for _, r := range rs {
		values = append(values, m.value(r))
	}
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}

func (rs runs) incoherent() bool {
	return slices.ContainsFunc(rs, func(r result) bool { return r.Violations > 0 })
}

// cell marks runs that hit the time limit with *, and those with coherence violations with †.
func (rs runs) cell(m metric) string {
	var text string
	switch v := rs.median(m); {
	case rs.failed():
		return "error"
	case v >= 100:
		text = fmt.Sprintf("%.0f", v)
	case v > 0:
		text = fmt.Sprintf("%.3g", v)
	}
	if slices.ContainsFunc(rs, func(r result) bool { return r.Capped }) {
		text += "*"
	}
	if rs.incoherent() {
		text += "†"
	}
	return text
}

// ratio is empty unless both sides gave correct results.
func ratio(a, b runs, m metric) string {
	if a.median(m) == 0 || b.median(m) == 0 || a.incoherent() || b.incoherent() {
		return ""
	}
	return fmt.Sprintf("%.2f", a.median(m)/b.median(m))
}
