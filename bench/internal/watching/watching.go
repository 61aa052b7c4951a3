// Package watching measures what it costs to follow changes.
package watching

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/fsnotify/fsnotify"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

type bench struct {
	cluster       rig.Cluster
	writer        string // a mount without options
	files, rounds int
}

// Run prints a table in Markdown.
func Run() {
	mounts := rig.Count("mounts", 100, "that watch one directory; ten times as many processes have idle watches")
	files := rig.Count("n", 10000, "files of a round")
	rounds := rig.Count("rounds", 5, "of each rate")
	b := bench{cluster: rig.Setup().Up(), files: *files, rounds: *rounds}
	var writerPID int
	b.writer, writerPID = b.cluster.MountForeground()
	fmt.Println("| measure | result |\n|---|--:|")
	rig.Scope(b.delay)
	rig.Scope(b.audit)
	rig.Scope(func() { b.idle(*mounts * 10) })
	rig.Scope(func() { b.fanOut(*mounts, writerPID) })
}

func (b bench) mkdir(name string) string {
	rig.Must(os.MkdirAll(b.writer+"/"+name, 0o755))
	return b.writer + "/" + name
}

// create returns how long it took until the files were durable.
func (b bench) create(dir string, round int) float64 {
	began := time.Now()
	for i := range b.files {
		rig.Must(os.WriteFile(fmt.Sprintf("%s/%d-%d", dir, round, i), nil, 0o644))
	}
	rig.Run("sync", dir)
	return time.Since(began).Seconds()
}

// relativeRate alternates between a plain directory and another, and returns the median ratio of their rates.
func (b bench) relativeRate(plain, other string, seconds func(dir string, round int) float64) float64 {
	var ratios []float64
	for round, order := 0, []string{plain, other}; round < b.rounds; round++ {
		took := map[string]float64{}
		for _, dir := range order {
			took[dir] = seconds(dir, round)
		}
		slices.Reverse(order)
		ratios = append(ratios, took[plain]/took[other])
	}
	return rig.Median(ratios)
}

func (b bench) delay() {
	const samples, warmUp = 200, 5
	dir := b.mkdir("quiet")
	mount, _ := b.cluster.MountForeground("-o", "inotify")
	w := rig.Get(fsnotify.NewWatcher())
	rig.Defer(w.Close)
	rig.Must(w.Add(mount + "/quiet"))
	var delays []time.Duration
	for i := range warmUp + samples {
		name, began := fmt.Sprint("/", i), time.Now()
		rig.Must(os.WriteFile(dir+name, []byte(name), 0o644))
		for e := range w.Events {
			if e.Has(fsnotify.Write) && strings.HasSuffix(e.Name, name) {
				break
			}
		}
		delays = append(delays, time.Since(began))
	}
	slices.Sort(delays[warmUp:])
	fmt.Printf("| From writing a file until inotify reports that on another mount, p99 | %.2f s |\n", delays[warmUp+samples*99/100].Seconds())
}

func (b bench) audit() {
	plain, audited := b.mkdir("plain"), b.mkdir("audited")
	b.cluster.Run("audit", "on", audited)
	ratio := b.relativeRate(plain, audited, func(dir string, round int) float64 {
		rig.Must(os.Mkdir(dir+"/tree", 0o755))
		b.create(dir+"/tree", round)
		began := time.Now()
		rig.Run("rm", "-r", dir+"/tree")
		rig.Run("sync", dir)
		return time.Since(began).Seconds()
	})
	fmt.Printf("| Rate of `rm -r` in an audited tree, against a plain one | %.2f |\n", ratio)
}

func (b bench) metric(name string) float64 {
	return rig.Numbers(`(?m)^capstan_mds_`+name+`\S* (\S+)`, b.cluster.Run("metrics", "mds.a"))[0]
}

func (b bench) awaitWatches(n int) {
	rig.Await(2*time.Minute, func() error {
		time.Sleep(time.Second)
		if int(b.metric("watches")) != n {
			return errors.New("the rank does not have all subscriptions")
		}
		return nil
	})
}

func cpuSeconds(pid int) float64 {
	user, system, err := rig.ProcessCPU(pid)
	rig.Must(err)
	return (user + system).Seconds()
}

// idle spreads the watches over few processes, since the kernel allows a user only 128 instances of inotify.
func (b bench) idle(processes int) {
	const watchesEach, span = 100, time.Minute
	mount, pid := b.cluster.MountForeground("-o", "inotify")
	for p := range processes {
		command := []string{"sleep", "1h"}
		if p%10 == 0 {
			command = []string{"inotifywait", "-qqm", "-e", "modify"}
			for i := range watchesEach {
				dir := b.mkdir(fmt.Sprintf("idle/%d/%d", p, i))
				command = append(command, mount+dir[len(b.writer):])
			}
		}
		rig.Start(rig.Command(command...))
	}
	watches := processes / 10 * watchesEach
	b.awaitWatches(watches)
	time.Sleep(span / 4) // the mount lists each directory once
	before := cpuSeconds(pid)
	time.Sleep(span)
	fmt.Printf("| CPU of a mount with %d idle watches, among %d processes | %.1f %% of a core |\n",
		watches, processes, 100*(cpuSeconds(pid)-before)/span.Seconds())
}

// fanOut gives the watchers the last core, which stands for their own hosts.
func (b bench) fanOut(mounts, writerPID int) {
	plain, watched := b.mkdir("unwatched"), b.mkdir("watched")
	last, others := fmt.Sprint(runtime.NumCPU()-1), fmt.Sprint("0-", max(runtime.NumCPU()-2, 0))
	confine := func(cores string, pids ...int) {
		for _, pid := range pids {
			rig.Run("taskset", "--all-tasks", "--cpu-list", "--pid", cores, fmt.Sprint(pid))
		}
	}
	confine(last, os.Getpid())
	for range mounts {
		mount, _ := b.cluster.MountForeground()
		rig.Start(rig.Command(b.cluster.Capstan, "watch", mount+"/watched"))
	}
	b.awaitWatches(mounts)
	c := b.cluster
	confine(others, os.Getpid(), writerPID, c.Pid("mds.a"), c.Pid("osd.0"), c.Pid("osd.1"), c.Pid("osd.2"))
	ratio := b.relativeRate(plain, watched, func(dir string, round int) float64 {
		defer time.Sleep(2 * time.Second) // the rank finishes sending
		return b.create(dir, round)
	})
	fmt.Printf("| Rate of creates in a directory that %d mounts watch, against a plain one | %.2f |\n", mounts, ratio)
	fmt.Printf("| Subscriptions that overflowed at the rank meanwhile | %.0f |\n", b.metric("watch_overflows_total"))
}
