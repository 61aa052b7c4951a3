package absence

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/witness"
)

// trial is one absence.
type trial struct {
	site.Injector
	test          *testing.T
	dir           string
	writer, other mount
	visited       mount // a second program on the writer's host
	files         *witness.Files
	jobs          sync.WaitGroup
	lasts         time.Duration
	fate          witness.Fate
	story         []string
}

func kind(name string, play func(*trial)) site.Fault {
	return site.Fault{Name: name, Inject: func(in site.Injector) (string, func()) {
		t := &trial{Injector: in, test: in.Cluster.T(), lasts: in.Around(witness.ShortTimeouts...)}
		t.dir = fmt.Sprintf("%s-%08x", name, in.Rand.Uint32())
		t.prepare()
		play(t)
		t.awaitJobs()
		if !t.fate.Crashed {
			t.readLosses()
		}
		t.judge()
		t.cleanUp()
		return strings.Join(t.story, ", "), nil
	}}
}

func (t *trial) oneIn(n int) bool { return t.Rand.IntN(n) == 0 }

func (t *trial) note(format string, args ...any) {
	t.story = append(t.story, fmt.Sprintf(format, args...))
}

func (t *trial) must(err error) {
	t.test.Helper()
	if err != nil {
		t.test.Fatalf("%s %s (%s):\n%v", time.Now().Format("15:04:05.000"), t.dir, strings.Join(t.story, ", "), err)
	}
}

func (t *trial) startAgent(host *site.Client) mount {
	return mount{site.StartAgent(t.test, host.Mountpoint()), host}
}

// prepare writes the old files on rank 0, and pushes them out of its journal.
func (t *trial) prepare() {
	t.writer = t.startAgent(t.Cluster.MountGuest())
	t.visited = t.startAgent(t.writer.host)
	t.other = t.startAgent(t.Cluster.Clients[0])
	t.must(t.other.Mkdir(t.dir))
	t.Cluster.Pin(t.other.host, t.dir, 0)
	t.must(t.other.Mkdir(t.dir + "/filler"))
	var err error
	t.files, err = witness.Write(t.visited, t.writer, t.dir)
	t.must(err)
	t.must(witness.RollJournal(t.other, t.dir+"/filler"))
	time.Sleep(2 * time.Second) // the rank trims its journal, and the old files settle
}

func (t *trial) resume() { t.must(t.files.Resume()) }

// work returns when the calls that need not wait have had time to end.
func (t *trial) work(headStart time.Duration) {
	t.files.Work(&t.jobs, headStart)
	time.Sleep(300 * time.Millisecond)
	t.note("%d files closed meanwhile", t.files.Done())
}

// within runs calls that hang if the cluster does not recover.
func (t *trial) within(calls func() error) error {
	done := make(chan error, 1)
	go func() { done <- calls() }()
	select {
	case err := <-done:
		return err
	case <-time.After(site.Patience):
		why, err := t.Cluster.Admin.Run("capstan why")
		return errors.Join(fmt.Errorf("calls hang:\n%s", why), err)
	}
}

func (t *trial) awaitJobs() {
	t.must(t.within(func() error {
		t.jobs.Wait()
		return nil
	}))
}

// readLosses lets the writer store what it has. That may fail only with a loss, which judge weighs.
func (t *trial) readLosses() {
	err := t.within(t.writer.Sync)
	t.fate.Losses = t.writer.host.Losses()
	t.note("%d losses", len(t.fate.Losses))
	if len(t.fate.Losses) == 0 {
		t.must(err)
	}
}

func (t *trial) judge() {
	t.must(t.within(func() error { return t.files.Judge(t.other, t.fate) }))
	testkit.Await(t.test, "the events of the absence", func() error {
		events, err := t.Cluster.Admin.Run("capstan events --json --kind client")
		return errors.Join(err, t.fate.CheckEvents(events))
	})
}

func (t *trial) cleanUp() {
	t.writer.Kill()
	t.visited.Kill()
	t.other.Kill()
	if len(t.fate.Losses) > 0 {
		t.writer.host.Settle()
	}
	t.writer.host.Unmount()
	t.other.host.Must(fmt.Sprintf("rmdir mnt/%s/*/.snap/* && rm -r mnt/%[1]s", t.dir))
}
