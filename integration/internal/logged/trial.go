package logged

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/logged/model"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

// Crashes are the kinds that wait for no eviction.
var Crashes = []site.Fault{
	kind("logged-crash", func(t *trial) { crash(t, false) }),
	kind("logged-crash-rank", func(t *trial) { crash(t, true) }),
}

// Faults lists the kinds. Each repairs its fault and judges the files before it returns.
var Faults = slices.Concat(Crashes, []site.Fault{
	kind("logged-migrate", migrate),
	kind("logged-lock", lockedJob),
	kind("logged-handoff", handoff),
})

// firstUser and those after it run the programs that are not root's.
const firstUser = 61001

// trial is one fault.
type trial struct {
	site.Injector
	test         *testing.T
	dir          string
	began        time.Time
	guest, other *site.Client
	capstan      string
	folders      []*folder
	agents       []*site.Agent
	running      sync.WaitGroup
	story        []string

	reporter model.Reporter
	returned bool // see model.Outcome
}

func kind(name string, play func(*trial)) site.Fault {
	return site.Fault{Name: name, Inject: func(in site.Injector) (string, func()) {
		t := &trial{Injector: in, test: in.Cluster.T(), dir: fmt.Sprintf("%s-%08x", name, in.Rand.Uint32()), began: time.Now()}
		t.prepare()
		play(t)
		t.judge()
		t.cleanUp()
		return strings.Join(t.story, ", "), nil
	}}
}

func (t *trial) prepare() {
	t.guest = t.Cluster.MountGuest()
	t.other = t.Cluster.Clients[0]
	t.capstan = filepath.Join(t.guest.Dir, "capstan-for-users")
	t.guest.Must(fmt.Sprintf("test -e %s || install -m 755 %q %[1]s", t.capstan, harness.Binary(t.test)))
	t.must(os.Chmod(filepath.Dir(t.guest.Dir), 0o755))
	t.other.Must(fmt.Sprintf("mkdir -m 777 mnt/%s && sync mnt", t.dir))
	t.Cluster.Pin(t.other, t.dir, 0)
}

func (t *trial) cleanUp() {
	if t.reporter == model.Mount { // no error may last for ever
		t.must(t.guest.AcceptLosses())
		t.must(t.guest.Sync())
	}
	for _, a := range t.agents {
		a.Kill()
	}
	t.guest.Unmount()
	t.other.Must("rm -r mnt/" + t.dir)
}

func (t *trial) oneIn(n int) bool { return t.Rand.IntN(n) == 0 }

func pick[T any](rng *rand.Rand, among ...T) T { return among[rng.IntN(len(among))] }

// newRand gives a program its own numbers, since it runs beside others.
func (t *trial) newRand() *rand.Rand { return rand.New(rand.NewPCG(t.Rand.Uint64(), 0)) }

// someBytes has no zeros, so that no hole passes for data.
func someBytes(rng *rand.Rand, n int) []byte {
	data := make([]byte, n)
	for i := range data {
		data[i] = byte(1 + rng.IntN(255))
	}
	return data
}

// someSize ranges from inline files to those of many pages.
func someSize(rng *rand.Rand) int { return 16 + rng.IntN(pick(rng, 2<<10, 16<<10, 64<<10)) }

func (t *trial) note(format string, args ...any) {
	t.story = append(t.story, fmt.Sprintf(format, args...))
}

func (t *trial) must(err error) {
	t.test.Helper()
	if err != nil {
		t.test.Fatalf("%s %s on a %s mount (%s):\n%v", time.Now().Format("15:04:05.000"), t.dir, t.Cluster.Mounts,
			strings.Join(t.story, ", "), err)
	}
}

// newFolder makes a synced directory that every user may change, with such subdirectories.
func (t *trial) newFolder(name string, subdirs ...string) *folder {
	f := &folder{path: t.dir + "/" + name}
	t.guest.Must(fmt.Sprintf("mkdir -m 777 mnt/%s && cd mnt/%[1]s && for d in %s; do mkdir -m 777 $d; done && sync . ..",
		f.path, strings.Join(subdirs, " ")))
	t.folders = append(t.folders, f)
	return f
}

func (t *trial) startAgent(host *site.Client, who site.Identity) *site.Agent {
	a := site.StartAgentAs(t.test, host.Mountpoint(), who)
	t.agents = append(t.agents, a)
	return a
}

// start starts a program on the guest.
func (t *trial) start(f *folder, who site.Identity) *program {
	onVolume := t.Cluster.Mounts == site.Pod
	who.InContainer = onVolume && !who.InTestSession
	p := &program{folder: f, agent: t.startAgent(t.guest, who), user: who.User, syncScope: model.SyncUser, capstan: t.capstan}
	if onVolume {
		p.syncScope = model.SyncAll
	}
	return p
}

// wait waits for the goroutines in running.
func (t *trial) wait() {
	done := make(chan struct{})
	go func() {
		t.running.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(site.Patience):
		why, err := t.Cluster.Admin.Run("capstan why")
		t.must(errors.Join(fmt.Errorf("calls hang:\n%s", why), err))
	}
}

// wantNoFailure is for the time before the fault. Programs whose calls always fail would test nothing.
func (t *trial) wantNoFailure() {
	for _, f := range t.folders {
		for _, c := range f.calls {
			if c.Err != nil {
				t.must(fmt.Errorf("before the fault: %v", c))
			}
		}
	}
}

func (t *trial) cutOff() (back func()) {
	t.returned = true
	return t.Cluster.Isolate(t.guest.Host)
}
