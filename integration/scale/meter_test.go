package scale

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/shell/admin"
)

// role is a kind of process whose CPU and memory are printed.
type role int

const (
	mountRole role = iota
	mdsRole
	osdRole
	numRoles
)

var roleNames = [numRoles]string{"mount", "mds", "osd"}

// cpuTime reads the CPU clock of a process, which is finer than the ticks in /proc.
func (s *site) cpuTime(pid int) time.Duration {
	const cpuClockSched = 2 // as clock_getcpuclockid(3) encodes it
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|cpuClockSched), &ts); err != nil {
		s.t.Fatalf("CPU clock of process %d: %v", pid, err)
	}
	return time.Duration(ts.Nano())
}

func residentBytes(pid int) (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0, err
	}
	var size, pages int64
	_, err = fmt.Sscan(string(text), &size, &pages)
	return pages * int64(os.Getpagesize()), err
}

// call runs a command on an admin socket and decodes the reply.
func call(ctx context.Context, socket, command string, into any) error {
	reply, err := admin.Call(ctx, socket, command, nil)
	if err != nil {
		return err
	}
	return json.Unmarshal(reply, into)
}

// samples are the metrics of several daemons, by name without the prefix.
type samples map[string][]*dto.Metric

// scrape reads the metrics of the rank and the OSDs.
func (s *site) scrape() samples {
	all := samples{}
	for _, p := range s.daemons {
		var text string
		before := s.cpuTime(p.PID)
		must(s.t, call(s.t.Context(), filepath.Join(s.cluster.Dir, p.Name, admin.SocketName), "metrics", &text))
		s.scrapeCPU[p.PID] += s.cpuTime(p.PID) - before
		parser := expfmt.NewTextParser(model.UTF8Validation)
		families, err := parser.TextToMetricFamilies(strings.NewReader(text))
		must(s.t, err)
		for full, family := range families {
			short := strings.TrimPrefix(full, "capstan_")
			all[short] = append(all[short], family.Metric...)
		}
	}
	return all
}

// sum adds the samples of a counter or gauge: all, or those that have a label with the given value.
// A missing metric panics, because a cost that reads as 0 would pass every row.
func (all samples) sum(name string, labelValue ...string) (sum float64) {
	found := false
	for _, m := range all[name] {
		matches := len(labelValue) == 0
		for _, label := range m.Label {
			matches = matches || label.GetValue() == labelValue[0]
		}
		if matches {
			sum, found = sum+m.GetCounter().GetValue()+m.GetGauge().GetValue(), true
		}
	}
	if !found {
		panic(fmt.Sprintf("no daemon exports %s%v", name, labelValue))
	}
	return sum
}

// counted returns the totals of all costs.
func (all samples) counted() [numCosts]float64 {
	return [numCosts]float64{
		work:     all.sum("mds_step_work_total"),
		requests: all.sum("mds_requests_total"),
		reads:    all.sum("osd_ops_total", "read") + all.sum("osd_member_reads_total", "answered"),
		// Timing decides how many entries share a journal write, so the journal counts in bytes.
		writes:  all.sum("osd_ops_total", "write") - all.sum("mds_journal_writes_total"),
		journal: all.sum("mds_journal_bytes_total"),
	}
}

// longestStepSince is exact if that step was the rank's longest so far. Otherwise it is the upper
// bound of the step's histogram bucket.
func (all samples) longestStepSince(before samples) time.Duration {
	const name = "mds_step_duration_seconds"
	then, now := before[name][0].Histogram, all[name][0].Histogram
	steps := now.GetSampleCount() - then.GetSampleCount()
	longest := all.sum("mds_step_longest_seconds")
	for i, bucket := range now.Bucket {
		if bucket.GetCumulativeCount()-then.Bucket[i].GetCumulativeCount() == steps {
			longest = min(longest, bucket.GetUpperBound())
			break
		}
	}
	return time.Duration(longest * float64(time.Second))
}
