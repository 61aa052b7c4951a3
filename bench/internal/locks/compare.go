package locks

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

type comparison struct {
	seconds, waiters, rounds *int
	counter                  string // of the CPU time of clients, servers and tools
}

// Compare runs ctdb's ping_pong and Probe on 1, 2 and 4 mounts of each peer.
func Compare() {
	peers := flag.String("peers", "capstan", "capstan, ceph or both")
	r := comparison{
		seconds: rig.Count("secs", 10, "`seconds` of each ping_pong"),
		waiters: rig.Count("waiters", 10000, "threads that queue for one flock"),
		rounds:  rig.Count("rounds", 3000, "hand-overs"),
	}
	w := rig.Setup()
	rig.Get(exec.LookPath("ping_pong"))
	r.counter = rig.CountCPU()
	w.Beside(*peers, func() {
		c := w.Up()
		dirs := []string{c.Mount(), c.Mount(), c.Mount(), c.Mount()}
		r.measure("capstan", dirs)
		list := fmt.Sprintf(`%q locks --conf %q --json "$1"`, c.Capstan, c.Conf)
		fmt.Println("capstan:", probe("300", 1, dirs, "-n=10", fmt.Sprint("-waiters=", *r.waiters), "-list", list))
	}, func(p rig.Peer) {
		p.Up()
		dirs := []string{p.Dir + "/mnt-a", p.Dir + "/mnt-b", rig.TempDir(p.Dir, "mnt"), rig.TempDir(p.Dir, "mnt")}
		for _, dir := range dirs[2:] {
			rig.Serve(dir, "ceph-fuse", "-c", p.Dir+"/ceph.conf", "-f", "--client_mountpoint=/", dir)
		}
		r.measure("ceph", dirs)
	})
}

func (r comparison) cpuMicros() float64 { return rig.Get(rig.GroupCPU(r.counter)).Seconds() * 1e6 }

func (r comparison) measure(peer string, dirs []string) {
	for _, dir := range dirs {
		rig.Run("touch", dir+"/here")
	}
	for _, n := range []int{1, 2, 4} {
		r.pingPong(peer, dirs[:n])
	}
	for _, hold := range []string{"0", "1ms"} {
		fmt.Printf("%s: hold %s: %s\n", peer, hold, probe("120", 0, dirs[:2], fmt.Sprint("-n=", *r.rounds), "-hold", hold, "-waiters=2"))
	}
	before := r.cpuMicros()
	fmt.Printf("%s: %s\n", peer, probe("300", 1, dirs, "-n=10", fmt.Sprint("-waiters=", *r.waiters), "-gap=2ms"))
	fmt.Printf("%s: %.0f us of CPU per waiter, with its open and close\n", peer, (r.cpuMicros()-before)/float64(*r.waiters))
}

// probe returns one line of Probe's output. A signal of Go's scheduler would send a thread to the
// end of the queue.
func probe(seconds string, line int, dirs []string, flags ...string) string {
	args := []string{"env", "GODEBUG=asyncpreemptoff=1", "timeout", seconds, rig.Get(os.Executable()), "lockprobe"}
	out, err := rig.Try(slices.Concat(args, flags, dirs)...)
	if timedOut(err) {
		return "not served within " + seconds + " s"
	}
	rig.Must(err)
	return strings.Split(out, "\n")[line]
}

// timedOut recognizes the exit status of timeout(1).
func timedOut(err error) bool {
	var exit *exec.ExitError
	return errors.As(err, &exit) && exit.ExitCode() == 124
}

// pingPong prints the locks per second of all processes, one on each mount.
func (r comparison) pingPong(peer string, dirs []string) {
	before, rates := r.cpuMicros(), make([]float64, len(dirs))
	var all sync.WaitGroup
	for i, dir := range dirs {
		all.Go(func() {
			out, err := rig.Try("timeout", fmt.Sprint(*r.seconds), "stdbuf", "-o0", "ping_pong", fmt.Sprint(dir, "/ring.", len(dirs)), fmt.Sprint(len(dirs)+1))
			if !timedOut(err) {
				rig.Must(err)
			}
			// The first second's figure is low, and the last one is cut off.
			if each := rig.Numbers(`(\d+) locks/sec`, out); len(each) > 0 {
				rates[i] = rig.LowMedian(each)
			}
		})
	}
	all.Wait()
	rate, cpu := rig.Sum(rates), 0.0
	if rate > 0 {
		cpu = (r.cpuMicros() - before) / rate / float64(*r.seconds)
	}
	fmt.Printf("%s: ping_pong on %d mounts: %.0f locks/s, %.0f us of CPU per lock\n", peer, len(dirs), rate, cpu)
}
