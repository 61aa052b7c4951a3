// Package latency measures what single-threaded programs and streams feel of a network's delay.
//
// Servers run at one end of a delay link, and two mounts at the other. Each row starts on new
// mounts, so the clients' caches are cold and the servers' are warm. The round trips that a file
// waits for are the slope of its time between links of 0 and 4 ms.
package latency

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/delaylink"
	"github.com/capstan-fs/capstan/bench/internal/rig"
)

const slopeRTT = 4 * time.Millisecond

// sample is one run of a row.
type sample struct {
	Row   string        `json:"row"`
	RTT   time.Duration `json:"rtt_ns"`
	Items int           `json:"items"` // files, or MiB of a stream
	Took  time.Duration `json:"took_ns"`
	P99   time.Duration `json:"p99_ns,omitempty"` // of a stream's calls
}

// Compare is the sub-command latency.
func Compare() {
	rtt := flag.Duration("rtt", time.Millisecond, "round-trip `time` of the link")
	files := rig.Count("n", 1200, "files in the tree; the dataset has half as many")
	big := rig.Count("big", 1536, "MiB that a stream row moves, at least 1 for each stream")
	selected := rows
	flag.Func("only", "comma-separated `patterns` of rows: "+strings.Join(rowNames(), ", "), func(list string) (err error) {
		selected, err = selectRows(rig.List(list))
		return err
	})
	lineup := rig.SetupLineup("capstan")
	if *rtt <= 0 {
		rig.Failf("-rtt is %v, and must be positive", *rtt)
	}
	if os.Getenv("OSD_SIZE") == "" { // deleted streams take a while to free their space
		rig.Must(os.Setenv("OSD_SIZE", fmt.Sprint(2048+6**big, "MiB")))
	}
	in := newInput(rig.TempDir(lineup.Out, "input"), *files, *big)
	if i := slices.Index(lineup.Names, "capstan"); i >= 0 {
		rig.Must(os.Symlink(lineup.File(i, ".bin"), in.dir+"/capstan"))
	} else if slices.ContainsFunc(selected, func(r row) bool { return r.name == copyRow }) {
		rig.Build(rig.Source(), "./cmd/capstan", in.dir+"/capstan")
	}
	link := delaylink.New()
	samples := make([][]sample, len(lineup.Names))
	lineup.Alternate(func(i int, p rig.Peer) {
		results := rig.Get(os.OpenFile(lineup.File(i, ".json"), os.O_WRONLY|os.O_APPEND, 0))
		for _, r := range selected {
			for _, s := range (site{p, link, in}).measure(r, r.delays(*rtt)) {
				samples[i] = append(samples[i], s)
				rig.Must(json.NewEncoder(results).Encode(s))
			}
		}
		rig.Must(results.Close())
	})
	lineup.Report(func(w io.Writer) error {
		_, err := io.WriteString(w, tables(selected, *rtt, lineup.Names, samples))
		return err
	})
}

func rowNames() (names []string) {
	for _, r := range rows {
		names = append(names, r.name)
	}
	return names
}

func selectRows(patterns []string) ([]row, error) {
	wanted := map[string]bool{}
	for _, pattern := range patterns {
		found := false
		for _, r := range rows {
			match, err := path.Match(pattern, r.name)
			if err != nil {
				return nil, err
			}
			found, wanted[r.name] = found || match, wanted[r.name] || match
		}
		if !found {
			return nil, errors.New("no row matches " + pattern)
		}
	}
	return slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !wanted[r.name] }), nil
}

// site is a running peer.
type site struct {
	peer rig.Peer
	link *delaylink.Link
	in   *input
}

// measure runs a row at each delay. Its files are prepared and removed without delay.
func (s site) measure(r row, delays []time.Duration) (samples []sample) {
	var t trial
	for i, rtt := range delays {
		if i == 0 || !r.readOnly {
			dir := fmt.Sprint(r.name, ".", i)
			t = trial{s.in, s.peer.Dir + "/mnt-a/" + dir, s.peer.Dir + "/mnt-b/" + dir}
			rig.Must(os.Mkdir(t.a, 0o755))
			if r.prepare != nil {
				r.prepare(t)
			}
			rig.Run("sync", "-f", t.a)
		}
		s.link.SetRTT(rtt)
		rig.Run(s.link.Far("env", "CLIENT_ADDRESS="+delaylink.FarAddress, s.peer.Script, "remount", s.peer.Dir)...)
		if r.warmUp != nil {
			r.warmUp(t)
		}
		began := time.Now()
		result := r.run(t)
		result.Row, result.RTT, result.Took = r.name, rtt, cmp.Or(result.Took, time.Since(began))
		fmt.Fprintf(os.Stderr, "  %s at %v: %d in %.3f s\n", r.name, rtt, result.Items, result.Took.Seconds())
		samples = append(samples, result)
		s.link.SetRTT(0)
		if i == len(delays)-1 || !r.readOnly {
			rig.Run("rm", "-r", t.a)
		}
	}
	return samples
}
