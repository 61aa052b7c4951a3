// Package mounts measures single mounts: warm operations and idle memory.
package mounts

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

type peer struct {
	name, dir string
	pid       int
	files     []string
	cost      map[string][]float64 // µs of CPU per operation, by round
	rate      map[string][]float64
}

// Warm compares warm operations through a Capstan mount and through go-fuse's loopback over tmpfs,
// which has the same timeouts (1 s). It counts the CPU time of itself and of each mount's process,
// in rounds that alternate, so that a busy machine hurts both alike.
func Warm() {
	rounds := rig.Count("rounds", 5, "`rounds` per operation; the median counts")
	files := rig.Count("files", 200, "`files` that are touched in turn")
	span := flag.Duration("span", 300*time.Millisecond, "`time` of one round")
	options := flag.String("options", "name_cache", "of the Capstan mount")
	w := rig.Setup()
	loopback, backing, mnt := rig.Build(rig.Source(), rig.Loopback, w.Path("loopback")), rig.TempDir(w.Dir, "back"), rig.TempDir(w.Dir, "mnt")
	dir, pid := w.Up().MountForeground("-o", *options)
	rig.Mount(backing, "-t", "tmpfs", "tmpfs")
	peers := []*peer{{name: "loopback", dir: mnt, pid: rig.Serve(mnt, loopback, "-q", mnt, backing)}, {name: "capstan", dir: dir, pid: pid}}
	for _, p := range peers {
		p.dir, p.cost, p.rate = filepath.Join(p.dir, "warm/sub"), map[string][]float64{}, map[string][]float64{}
		rig.Must(os.MkdirAll(p.dir, 0o755))
		for i := range *files {
			n := filepath.Join(p.dir, fmt.Sprint("f", i))
			rig.Must(os.WriteFile(n, make([]byte, 4096), 0o644))
			p.files = append(p.files, n)
		}
	}
	time.Sleep(6 * time.Second) // closed writers let their wishes go
	buf := make([]byte, 4096)
	ops := []struct {
		name string
		run  func(string)
	}{
		{"stat", func(n string) { var st unix.Stat_t; rig.Must(unix.Lstat(n, &st)) }},
		{"open+close", func(n string) { rig.Must(unix.Close(open(n))) }},
		{"open+read+close", func(n string) {
			fd := open(n)
			if k, err := unix.Read(fd, buf); err != nil || k != len(buf) {
				rig.Must(fmt.Errorf("%s: read %d: %v", n, k, err))
			}
			rig.Must(unix.Close(fd))
		}},
	}
	for _, op := range ops {
		for r := -1; r < *rounds; r++ { // one to warm up
			for _, p := range peers {
				cpu, begin, n := p.cpu(), time.Now(), 0
				for time.Since(begin) < *span {
					for _, f := range p.files {
						op.run(f)
					}
					n += len(p.files)
				}
				took := time.Since(begin)
				if r >= 0 {
					p.cost[op.name] = append(p.cost[op.name], float64(p.cpu()-cpu)/1e3/float64(n))
					p.rate[op.name] = append(p.rate[op.name], float64(n)/took.Seconds())
				}
			}
		}
	}
	fmt.Println("| operation | mount | CPU µs/op | op/s | rate by CPU against the first |")
	fmt.Println("|---|---|---:|---:|---:|")
	for _, op := range ops {
		first := rig.Median(peers[0].cost[op.name])
		for _, p := range peers {
			c := rig.Median(p.cost[op.name])
			fmt.Printf("| %s | %s | %.2f | %.0f | %.0f %% |\n", op.name, p.name, c, rig.Median(p.rate[op.name]), 100*first/c)
		}
	}
}

func open(n string) int {
	fd, err := unix.Open(n, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	rig.Must(err)
	return fd
}

// cpu is the CPU time of this process and of the mount's, in ns.
func (p *peer) cpu() int64 {
	var ts unix.Timespec
	rig.Must(unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &ts))
	own := ts.Nano()
	clock := int32(^p.pid<<3 | 2) // clock_getcpuclockid(3)
	rig.Must(unix.ClockGettime(clock, &ts))
	return own + ts.Nano()
}
