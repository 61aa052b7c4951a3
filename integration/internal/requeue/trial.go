// Package requeue has the faults in which a program's host is away, a replacement runs on another host, and
// the first program goes on writing after the return. Its calls may fail then, but it must not harm what
// was synced.
//
// Start at trial.go. sqlite.go, job.go and mover.go each have one program.
package requeue

import (
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
)

// Faults lists the kinds. Each repairs its fault and judges the files before it returns.
var Faults = []site.Fault{
	kind("requeue-sqlite", sqlite),
	kind("requeue-job", lockedJob),
	kind("requeue-mover", mover),
}

// trial is one absence.
type trial struct {
	site.Injector
	dir         string
	away, other *site.Client
	holder      *site.Server // of rank 0; to ask later would take long enough for the host to lose its delegations
	programs    []*program
	story       []string
}

func kind(name string, play func(*trial)) site.Fault {
	return site.Fault{Name: name, Inject: func(in site.Injector) (string, func()) {
		t := &trial{Injector: in, dir: fmt.Sprintf("%s-%08x", name, in.Rand.Uint32()),
			away: in.Cluster.MountGuest(), other: in.Cluster.Clients[0]}
		t.other.Must(fmt.Sprintf("mkdir mnt/%s && sync mnt/%[1]s", t.dir))
		_, t.holder = in.Cluster.Roles()
		play(t)
		t.other.Must("rm -r mnt/" + t.dir)
		return strings.Join(t.story, ", "), nil
	}}
}

func pick[T any](t *trial, among ...T) T { return among[t.Rand.IntN(len(among))] }

func (t *trial) note(format string, args ...any) {
	t.story = append(t.story, fmt.Sprintf(format, args...))
}

func (t *trial) failf(format string, args ...any) {
	test := t.Cluster.T()
	test.Helper()
	test.Fatalf("%s %s (%s):\n%s", time.Now().Format("15:04:05.000"), t.dir, strings.Join(t.story, ", "), fmt.Sprintf(format, args...))
}

func (t *trial) must(err error) {
	if err != nil {
		t.failf("%v", err)
	}
}

// on runs a shell script in the trial's directory, and returns its output.
func (t *trial) on(host *site.Client, script string) string {
	out, err := host.Run(fmt.Sprintf("set -e; cd mnt/%s; %s", t.dir, script))
	if err != nil {
		t.failf("%s# %s: %v\n%s", host.Name, script, err, out)
	}
	return strings.TrimSpace(out)
}

// outage keeps the host away for as long as the replacement takes. It first calls goOn, which gives the
// program on that host more work. It returns when other programs can use the mount again.
func (t *trial) outage(goOn, replace func()) {
	var back func()
	if t.Rand.IntN(4) == 0 {
		t.note("paused")
		back = t.away.Pause(site.MountProcess)
	} else {
		t.note("cut off")
		back = t.Cluster.Isolate(t.away.Host)
	}
	began := time.Now()
	goOn()
	if t.Rand.IntN(2) == 0 {
		t.note("kill the MDS on %s", t.holder.Name)
		t.holder.Signal(site.MDSProcess, syscall.SIGKILL)
	}
	replace()
	t.note("for %.1f s", time.Since(began).Seconds())
	back()
	t.on(t.away, "echo back >.back; sync .back; rm .back")
}

// settle ends the programs and the mount, so that all that they could still change has arrived.
func (t *trial) settle() {
	for _, p := range t.programs {
		p.end()
	}
	t.away.Settle()
	t.away.Unmount()
}
