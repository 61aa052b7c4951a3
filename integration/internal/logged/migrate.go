package logged

import (
	"fmt"
	"regexp"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/logged/model"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/integration/internal/sys"
	"github.com/capstan-fs/capstan/internal/testkit/witness"
)

const (
	coldPool   = "cold"
	movedBytes = 512 << 10
)

// idleTime outlasts caps_wanted_delay, after which the rank thinks that nobody uses an open file.
const idleTime = 8 * time.Second

// reader reads one file in one way.
type reader struct {
	*program
	file   string
	flags  int
	mapped bool
	fd     int
}

// migrate moves files to another pool while the guest is cut off in the midst of reading them.
func migrate(t *trial) {
	t.Cluster.Admin.Must(fmt.Sprintf("test -e has-%s || { capstan pool create %[1]s size=3 pg_num=8 && "+
		"capstan fs add-data-pool %[1]s && touch has-%[1]s; }", coldPool))
	moved := t.newFolder("moved")
	readers := []*reader{
		{file: moved.in("read")},
		{file: moved.in("direct"), flags: unix.O_DIRECT},
		{file: moved.in("mapped"), mapped: true},
	}
	t.putMovedFiles(moved, readers)
	t.prepareReaders(moved, readers)
	var writer *scribbler
	if t.oneIn(5) { // the guest is then evicted for its buffers
		t.note("beside a writer")
		writer = t.startScribbler(pick(t.Rand, syncStyles...), site.Identity{User: firstUser})
		writer.work(20, false)
	}
	t.wantNoFailure()

	delay := t.Around(witness.StreamTimeout) // the rank then stops waiting for the guest
	if t.oneIn(5) {
		delay = 0
	}
	t.note("after %v", delay)
	back := t.cutOff()
	for _, r := range readers {
		t.running.Go(func() { r.readAll() })
	}
	if writer != nil {
		t.running.Go(func() { writer.work(10, false) })
	}
	time.Sleep(delay)
	t.moveFiles()
	back()
	t.wait()

	for _, r := range readers {
		if !r.readAll() {
			t.must(fmt.Errorf("after the return:\n%s", moved.callsOn(r.file)))
		}
		t.must(r.do(sys.Call{Verb: sys.Close, Path: r.file, FD: r.fd}))
	}
	if writer != nil {
		writer.finish()
	}
	t.moveFiles() // those that were open
	for _, r := range readers {
		if !r.read(r.file) {
			t.must(fmt.Errorf("after the second move:\n%s", moved.callsOn(r.file)))
		}
	}
	if losses := t.guest.Losses(); len(losses) > 0 {
		t.must(fmt.Errorf("no other host has changed a file, but the guest has lost %+v", losses))
	}
}

// putMovedFiles writes through a mount that then ends, so no host has the files cached or open.
func (t *trial) putMovedFiles(f *folder, readers []*reader) {
	p := t.start(f, site.Identity{})
	for _, r := range readers {
		p.put(r.file, "", someBytes(t.Rand, movedBytes))
	}
	p.capstanSync()
	p.agent.Kill()
	t.guest.Unmount()
	t.guest.Mount()
}

// prepareReaders leaves the guest with the files open and the right to read them, but no data cached.
func (t *trial) prepareReaders(f *folder, readers []*reader) {
	for _, r := range readers {
		r.program = t.start(f, site.Identity{User: firstUser})
		var err error
		r.fd, err = r.open(r.file, unix.O_RDONLY|r.flags)
		t.must(err)
		t.must(r.do(sys.Call{Verb: sys.Stat, Path: r.file}))
	}
	time.Sleep(idleTime)
}

func (r *reader) readAll() bool {
	data, err := r.contents()
	return r.log(model.Call{Op: model.Read, Path: r.file, Data: data}, err)
}

func (r *reader) contents() ([]byte, error) {
	if !r.mapped {
		return readToEnd(r.agent, r.file, r.fd)
	}
	result, err := r.agent.Call(sys.Call{Verb: sys.Mmap, Path: r.file, FD: r.fd, N: movedBytes})
	return result.Data, err
}

var movedCount = regexp.MustCompile(`moved \d+ of \d+`)

func (t *trial) moveFiles() {
	out := t.Cluster.Admin.Must(fmt.Sprintf("capstan migrate --direct %s/%s --pool %s", t.Cluster.Mounts.Root(), t.dir, coldPool))
	t.note("%s", movedCount.FindString(out))
}
