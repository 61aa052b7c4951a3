package livesim

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// settleTime is how long files rest whose mtime no crash may change.
const settleTime = 30 * time.Second

// folder is a directory with a file in each state in which a fault can find one.
type folder struct {
	writer   *user
	path     string
	firstUse firstUse
	records  []*record // the first is the large log
	locked   *file
	seen     map[*record][]byte // by the visitor, of files that were closed before it came
}

// record is what the writer knows of one file.
type record struct {
	name   string
	data   []byte    // with all writes
	synced int       // the bytes for which fsync has returned
	old    []byte    // the synced file that this one replaces
	mtime  wire.Time // of a file that has settled
	open   *file
	job    func(*record) error // runs when the fault begins
	err    error               // of the job
	closed atomic.Bool
}

func (d *folder) pathOf(r *record) string { return d.path + "/" + r.name }

// add returns the records of a file with objects, and of one that fits into its inode.
func (d *folder) add(kind string, job func(*record) error) []*record {
	pair := []*record{
		{name: kind + "-large", data: bytes.Repeat(large(d.path+kind), 2), job: job},
		{name: kind + "-small", data: []byte(d.path + kind), job: job},
	}
	d.records = append(d.records, pair...)
	return pair
}

// newFolder writes the files that are old when the fault begins.
func newFolder(u *user, use firstUse) *folder {
	d := &folder{writer: u, path: "w/" + string(use), firstUse: use, seen: map[*record][]byte{}}
	// Nothing else brings the directory of the logs into the journal, or into a new rank's cache.
	u.c.must(errors.Join(u.mkdir(d.path), u.mkdir(d.path+"/quiet")))
	for _, r := range append(d.add("quiet/log", d.saveSynced), d.add("buffered", d.save)...) {
		r.synced = len(r.data) / 2
		u.c.must(d.saveSynced(&record{name: r.name, data: r.data[:r.synced]}))
	}
	for _, r := range d.add("replaced", d.replace) {
		r.old = []byte("the old version")
		u.c.must(u.writeFile(d.pathOf(r), r.old))
	}
	for _, r := range d.add("settled", nil) {
		u.c.must(d.saveSynced(r))
		attr, err := u.stat(d.pathOf(r))
		u.c.must(err)
		r.mtime = attr.Mtime
	}
	u.c.must(errors.Join(u.writeFile(d.path+"/lock", nil), u.sync()))
	return d
}

// resume opens the files that will grow, takes a lock, and creates enough files to get a delegation.
func (d *folder) resume() {
	u := d.writer
	var err error
	for _, r := range d.records {
		if r.job != nil && r.synced > 0 {
			r.open, err = u.open(d.pathOf(r), os.O_WRONLY)
			u.c.must(err)
		}
	}
	d.locked, err = u.open(d.path+"/lock", os.O_RDWR)
	u.c.must(err)
	u.c.must(d.locked.flock(wire.LockWrite, false))
	for i := range 3 {
		for _, r := range d.add(fmt.Sprint("recent", i), nil) {
			u.c.must(d.save(r))
		}
	}
	d.add("synced", d.saveSynced)
	d.add("closed", d.save)
}

// startJobs starts all jobs at once, since any of them may wait until the fault ends.
func startJobs(jobs *sync.WaitGroup, records []*record) {
	for _, r := range records {
		if r.job != nil {
			jobs.Go(func() { r.err = r.job(r) })
		}
	}
}

func (d *folder) save(r *record) error       { return d.finish(r, false) }
func (d *folder) saveSynced(r *record) error { return d.finish(r, true) }

// finish writes the rest of a file and closes it.
func (d *folder) finish(r *record, fsync bool) (err error) {
	if r.open == nil {
		if r.open, err = d.writer.open(d.pathOf(r), os.O_WRONLY|os.O_CREATE); err != nil {
			return err
		}
	}
	defer func() {
		err = errors.Join(err, r.open.close())
		r.closed.Store(err == nil)
	}()
	if err := r.open.write(r.data[r.synced:], uint64(r.synced)); err != nil || !fsync {
		return err
	}
	if err := r.open.fsync(); err != nil {
		return err
	}
	r.synced = len(r.data)
	return nil
}

func (d *folder) replace(r *record) error {
	next := &record{name: r.name + ".new", data: r.data}
	if err := d.saveSynced(next); err != nil {
		return err
	}
	err := d.writer.rename(d.pathOf(next), d.pathOf(r))
	r.closed.Store(err == nil)
	return err
}

// receive lets another client read the files that are closed by now, or a new snapshot of them.
func (d *folder) receive(visitor *user, v visit) {
	if v == noVisit {
		return
	}
	var closed []*record
	for _, r := range d.records {
		if r.closed.Load() {
			closed = append(closed, r)
		}
	}
	dir := d.path
	if v == snapshots {
		dir += "/.snap/meanwhile"
		if err := visitor.mkdir(dir); err != nil {
			if !errors.Is(err, syscall.EBUSY) {
				visitor.c.Error(err)
			}
			return
		}
	}
	for _, r := range closed {
		d.seen[r] = visitor.contentOf(dir + "/" + r.name)
	}
}

// contentOf returns nothing for a missing file.
func (u *user) contentOf(name string) []byte {
	data, err := u.readFile(name)
	if err != nil && !errors.Is(err, syscall.ENOENT) {
		u.c.Errorf("read %s: %v", name, err)
	}
	return data
}

func (u *user) stat(name string) (attr client.Attr, err error) {
	err = u.on(name, func(k *client.Caller, ino wire.Ino) error {
		attr, err = u.Getattr(k, ino)
		return err
	})
	return attr, err
}
