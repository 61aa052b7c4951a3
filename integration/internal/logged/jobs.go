package logged

import (
	"bytes"
	"fmt"
	"os/exec"
	"path"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/logged/model"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/integration/internal/sys"
)

// A move copies a synced file and, if that succeeds, destroys the original. It syncs nothing.
type move func(*program, original) bool

// lockedJob cuts the guest off while jobs move files, each under its own flock. Another host then takes
// the locks and touches no file, as its cron job would with nothing to do.
func lockedJob(t *trial) {
	const files, beforeCut, pace = 50, 8, 20 * time.Millisecond
	compressed := map[string][]byte{}
	jobs := []struct {
		name string
		move move
	}{
		{"gzip", func(p *program, o original) bool { return p.gzip(o, compressed[o.path]) }},
		{"move", func(p *program, o original) bool { return p.put(o.copyPath(), o.path, o.data) && p.unlink(o.path) }},
		{"copytruncate", func(p *program, o original) bool { return p.put(o.copyPath(), o.path, o.data) && p.truncate(o.path) }},
	}
	var starts []func()
	var underWay sync.WaitGroup
	for i, job := range jobs {
		p := t.start(t.newFolder(job.name), site.Identity{User: firstUser + i})
		p.put(p.in("lock"), "", []byte("lock"))
		originals := p.putOriginals(t.Rand, files)
		if job.name == "gzip" {
			t.compress(originals, compressed)
		}
		lock := t.lock(p)
		underWay.Add(1)
		starts = append(starts, func() {
			moved := p.moveAll(originals[:beforeCut], job.move, pace)
			underWay.Done()
			if moved {
				p.moveAll(originals[beforeCut:], job.move, pace)
			}
			p.close(lock)
			p.capstanSync()
		})
	}
	t.wantNoFailure()

	for _, start := range starts {
		t.running.Go(start)
	}
	underWay.Wait()
	back := t.cutOff()
	t.other.Must(fmt.Sprintf("for lock in mnt/%s/*/lock; do flock $lock true || exit; done", t.dir))
	back()
	t.wait()
}

func (t *trial) lock(p *program) *handle {
	h := p.reopen(p.in("lock"))
	t.wantNoFailure()
	t.must(p.do(sys.Call{Verb: sys.Flock, Path: h.path, FD: h.fd, N: unix.LOCK_EX}))
	return h
}

// moveAll stops at the first failure.
func (p *program) moveAll(originals []original, move move, pace time.Duration) bool {
	for _, o := range originals {
		if !move(p, o) {
			return false
		}
		time.Sleep(pace)
	}
	return true
}

// compress notes what gzip will make of each file.
func (t *trial) compress(originals []original, byPath map[string][]byte) {
	for _, o := range originals {
		cmd := exec.CommandContext(t.test.Context(), harness.Need(t.test, "gzip"), "-n")
		cmd.Stdin = bytes.NewReader(o.data)
		var err error
		byPath[o.path], err = cmd.Output()
		t.must(err)
	}
}

// gzip runs the command, and logs the calls that it stands for. If it fails, any of them may have failed.
func (p *program) gzip(o original, compressed []byte) bool {
	err := p.run("gzip", "-n", o.path)
	p.log(model.Call{Op: model.Create, Path: o.path + ".gz", CopyOf: o.path}, err)
	p.log(model.Call{Op: model.Write, Path: o.path + ".gz", Data: compressed}, err)
	return p.log(model.Call{Op: model.Unlink, Path: o.path}, err)
}

// handoff cuts the guest off just before jobs move files without a lock. In each job one process copies
// and another deletes. Another host removes the target directories, which it sees empty.
func handoff(t *trial) {
	const files = 4
	var starts []func()
	for _, job := range []struct {
		name            string
		copier, deleter site.Identity
	}{
		{"users", site.Identity{User: firstUser}, site.Identity{User: firstUser + 1}},
		{"sessions", site.Identity{User: firstUser + 2}, site.Identity{User: firstUser + 2}},
		{"workers", site.Identity{User: firstUser + 3, InTestSession: true}, site.Identity{User: firstUser + 3, InTestSession: true}},
	} {
		f := t.newFolder(job.name, "out")
		copier, deleter := t.start(f, job.copier), t.start(f, job.deleter)
		originals := deleter.putOriginals(t.Rand, files)
		destroy := pick(t.Rand, deleter.unlink, deleter.unlink, deleter.truncate)
		copyOut := func(_ *program, o original) bool {
			return copier.put(f.in("out/"+path.Base(o.path)), o.path, o.data) && destroy(o.path)
		}
		starts = append(starts, func() {
			deleter.moveAll(originals, copyOut, 0)
			deleter.capstanSync()
			copier.capstanSync()
		})
	}
	t.wantNoFailure()
	t.earnDelegations()

	back := t.cutOff()
	for _, start := range starts {
		t.running.Go(start)
	}
	t.other.Must(fmt.Sprintf("cd mnt/%s && rmdir */out && sync *", t.dir))
	back()
	t.wait()
}

// earnDelegations keeps the guest busy in the jobs' directories, until it may change them without asking.
func (t *trial) earnDelegations() {
	t.guest.Must(fmt.Sprintf(`cd mnt/%s && for _ in {1..25}; do
		ls -lR >/dev/null && for d in */ */out/; do echo x >$d/scratch || exit; done && rm */scratch */out/scratch && sleep 0.1 || exit
	done && sync */ */out/`, t.dir))
}
