package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
)

const (
	maxClockSkew     = 2 * time.Second
	maxClockWarnings = 10
)

// clock is how far the clock of a daemon or mount is ahead of this host's.
type clock struct {
	name        string
	offset      time.Duration
	uncertainty time.Duration // either way
}

// readClocks leaves out whoever does not answer or is older than version 0.3.0.
func readClocks(ctx context.Context, c *adminc.Client) []clock {
	names := c.Names("")
	clocks := make([]clock, len(names))
	adminc.Each(names, func(i int, name string) {
		var status struct{ Now time.Time }
		if sent := time.Now(); c.Ask(ctx, name, "status", &status) == nil && !status.Now.IsZero() {
			half := time.Since(sent) / 2
			clocks[i] = clock{name, status.Now.Sub(sent.Add(half)), half}
		}
	})
	clocks = slices.DeleteFunc(clocks, func(k clock) bool { return k.name == "" })
	return append(clocks, mountClocks(ctx, c, clocks)...)
}

// mountClocks asks rank 0, to which every mount reports how their clocks differ.
func mountClocks(ctx context.Context, c *adminc.Client, daemons []clock) (mounts []clock) {
	ranks, _, err := c.Holders(ctx, 0)
	if err != nil {
		return nil // other warnings say what is wrong with the rank
	}
	var sessions []struct {
		Host string
		Skew float64 `json:"skew_seconds"`
	}
	i := slices.IndexFunc(daemons, func(k clock) bool { return k.name == ranks[0].Daemon })
	if i < 0 || c.Ask(ctx, ranks[0].Daemon, "client-clocks", &sessions) != nil {
		return nil
	}
	for _, m := range sessions {
		mounts = append(mounts, clock{m.Host, daemons[i].offset + time.Duration(m.Skew*float64(time.Second)), daemons[i].uncertainty})
	}
	return mounts
}

// skewWarnings compares the clocks with the median of the monitors', the worst first.
func skewWarnings(clocks []clock) (out []Warning) {
	monitors := slices.DeleteFunc(slices.Clone(clocks), func(k clock) bool { return !strings.HasPrefix(k.name, "mon.") })
	if len(monitors) == 0 {
		return nil
	}
	slices.SortFunc(monitors, func(a, b clock) int { return cmp.Compare(a.offset, b.offset) })
	reference := monitors[(len(monitors)-1)/2]
	distance := func(k clock) time.Duration { return (k.offset - reference.offset).Abs() }
	skewed := slices.DeleteFunc(slices.Clone(clocks), func(k clock) bool {
		return distance(k) <= maxClockSkew+k.uncertainty+reference.uncertainty
	})
	slices.SortStableFunc(skewed, func(a, b clock) int { return cmp.Compare(distance(b), distance(a)) })
	for _, k := range skewed[:min(len(skewed), maxClockWarnings)] {
		direction := "ahead of"
		if k.offset < reference.offset {
			direction = "behind"
		}
		out = append(out, warn("CLOCK_SKEW", k.name, "", "the clock of %s is %v %s that of %s",
			k.name, units.Interval(distance(k).Round(time.Second)), direction, reference.name))
	}
	if more := len(skewed) - len(out); more > 0 {
		out[len(out)-1].What += fmt.Sprintf("; %d more clocks are off by no more than that", more)
	}
	return out
}
