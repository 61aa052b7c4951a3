// Package killosd kills one OSD of a dev cluster under writers, lets it come back with an empty
// disk, and prints how long writes stood still, what became of acknowledged ones, how fast the OSD
// was filled and what the writers felt meanwhile.
package killosd

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

const record = 4096

// write is one acknowledged record: a durable pwrite.
type write struct{ begin, end time.Time }

// Run is the sub-command killosd.
func Run() {
	osds := flag.String("osds", "2", "which of the four OSDs are killed, one after the other")
	writers := rig.Count("writers", 16, "writers, each with a file of its own")
	mib := flag.Int("fill", 512, "MiB that are in the cluster before")
	before := flag.Duration("before", 8*time.Second, "of writing before the kill")
	after := flag.Duration("after", 12*time.Second, "of writing after it, before the OSD comes back")
	c := rig.Setup().Up("--osds", "4", "--osd-size", "8GiB")
	mnt := c.Mount()
	for _, osd := range rig.List(*osds) {
		fill(mnt, *mib)
		run(c, mnt, "osd."+osd, *writers, *before, *after)
	}
}

func run(c rig.Cluster, mnt, osd string, writers int, before, after time.Duration) {
	var wg sync.WaitGroup
	var stop atomic.Bool
	acked := make([][]write, writers)
	for i := range writers {
		wg.Go(func() { acked[i] = writer(mnt, i, &stop) })
	}
	time.Sleep(before)
	killed := time.Now()
	rig.Must(syscall.Kill(c.Pid(osd), syscall.SIGKILL))
	time.Sleep(after)
	store := filepath.Join(c.Dir, osd, "store")
	rig.Must(os.RemoveAll(store))
	back := time.Now()
	c.Dev("up")
	rig.Await(10*time.Minute, func() error { return clean(c) })
	whole := time.Now()
	used := rig.Get(os.Stat(filepath.Join(store, "block"))).Sys().(*syscall.Stat_t).Blocks * 512 // all of it was copied
	stop.Store(true)
	wg.Wait()
	lost, total := check(mnt, acked)
	none, one := stalls(acked, killed, back)
	fmt.Printf("kill -9 of %s of four, %d writers of durable %d-byte records:\n", osd, writers, record)
	fmt.Printf("  %.2f s without any write answered; the longest that one write took: %.2f s\n", none.Seconds(), one.Seconds())
	fmt.Printf("  %d of %d acknowledged writes lost\n", lost, total)
	fmt.Printf("  back with an empty disk: %d MiB in %.1f s until all PGs were whole, %.1f MiB/s\n", used>>20, whole.Sub(back).Seconds(), float64(used)/(1<<20)/whole.Sub(back).Seconds())
	p50, p99, n := quantiles(acked, killed.Add(-before/2), killed)
	fmt.Printf("  writes before:          %6.0f/s, p50 %5.1f ms, p99 %6.1f ms\n", n/(before/2).Seconds(), p50, p99)
	p50, p99, n = quantiles(acked, back, whole)
	fmt.Printf("  writes during recovery: %6.0f/s, p50 %5.1f ms, p99 %6.1f ms\n", n/whole.Sub(back).Seconds(), p50, p99)
	if lost > 0 {
		rig.Failf("%d acknowledged writes are lost", lost)
	}
}

// fill writes what recovery will have to copy.
func fill(mnt string, mib int) {
	b := bytes.Repeat([]byte("capstan "), 1<<17)
	for n := 0; n < mib; n += 16 {
		f := rig.Get(os.Create(filepath.Join(mnt, fmt.Sprint("fill", n))))
		for range 16 {
			rig.Get(f.Write(b))
		}
		rig.Must(errors.Join(f.Sync(), f.Close()))
	}
}

// recordOf is what writer i writes as its k-th.
func recordOf(i, k int) []byte {
	b := make([]byte, record)
	for at := 0; at < record; at += 16 {
		binary.LittleEndian.PutUint64(b[at:], uint64(i))
		binary.LittleEndian.PutUint64(b[at+8:], uint64(k))
	}
	return b
}

func writer(mnt string, i int, stop *atomic.Bool) (done []write) {
	f := rig.Get(os.OpenFile(filepath.Join(mnt, fmt.Sprint("writer", i)), os.O_CREATE|os.O_WRONLY|syscall.O_DSYNC, 0o644))
	for k := 0; !stop.Load(); k++ {
		begin := time.Now()
		rig.Get(f.WriteAt(recordOf(i, k), int64(k)*record))
		done = append(done, write{begin, time.Now()})
	}
	rig.Must(f.Close())
	return done
}

// clean fails unless every PG has all its replicas.
func clean(c rig.Cluster) error {
	var status struct{ PGs struct{ Total, Clean int } }
	rig.Must(json.Unmarshal([]byte(c.Run("status", "--json")), &status))
	if pgs := status.PGs; pgs.Total == 0 || pgs.Clean < pgs.Total {
		return fmt.Errorf("%d of %d PGs are clean", pgs.Clean, pgs.Total)
	}
	return nil
}

// check reads every acknowledged record back.
func check(mnt string, acked [][]write) (lost, total int) {
	for i := range acked {
		b := rig.Get(os.ReadFile(filepath.Join(mnt, fmt.Sprint("writer", i))))
		for k := range acked[i] {
			total++
			if at := k * record; len(b) < at+record || !bytes.Equal(b[at:at+record], recordOf(i, k)) {
				lost++
			}
		}
	}
	return lost, total
}

// stalls finds, between the kill and the return, the longest time without any answer and the
// longest write.
func stalls(acked [][]write, from, to time.Time) (none, one time.Duration) {
	var ends []time.Time
	for _, ws := range acked {
		for _, w := range ws {
			if w.end.After(from) && w.begin.Before(to) {
				ends = append(ends, w.end)
				one = max(one, w.end.Sub(w.begin))
			}
		}
	}
	slices.SortFunc(ends, time.Time.Compare)
	for last, i := from, 0; i < len(ends); i++ {
		none = max(none, ends[i].Sub(last))
		last = ends[i]
	}
	return none, one
}

// quantiles of the writes that began between from and to, in milliseconds, and how many there were.
func quantiles(acked [][]write, from, to time.Time) (p50, p99, n float64) {
	var took []time.Duration
	for _, ws := range acked {
		for _, w := range ws {
			if w.begin.After(from) && w.begin.Before(to) {
				took = append(took, w.end.Sub(w.begin))
			}
		}
	}
	if len(took) == 0 {
		return 0, 0, 0
	}
	slices.Sort(took)
	ms := func(q float64) float64 { return float64(took[int(q*float64(len(took)-1))]) / 1e6 }
	return ms(0.5), ms(0.99), float64(len(took))
}
