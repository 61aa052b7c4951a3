package witness

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
)

// folder is a directory with one file of each kind.
type folder struct {
	writer   Mount
	path     string
	firstUse firstUse
	records  []*record // the first is the large log
	growing  []*record // those that get their second half during the fault
	locked   File
}

// record is what the writer knows of one file.
type record struct {
	path    string
	data    []byte // with all writes
	synced  int    // the bytes for which fsync has returned
	old     []byte // the synced file that this one replaces
	mtimeNs int64  // of a file that has settled
	open    File
	job     func(*record) error // runs when the fault begins
	err     error               // of the job
	closed  atomic.Bool
}

// nextSuffix marks the next version of a file until its rename.
const nextSuffix = ".new"

// add returns the records of a file with objects, and of one that fits into its inode.
func (d *folder) add(kind string, job func(*record) error) []*record {
	const largeBytes = 16 << 10
	name := d.path + "/" + kind
	pair := []*record{
		{path: name + "-large", data: bytes.Repeat([]byte(name), largeBytes/len(name)), job: job},
		{path: name + "-small", data: []byte(name), job: job},
	}
	d.records = append(d.records, pair...)
	return pair
}

// writeOld writes the files that are old when the fault begins.
func (d *folder) writeOld() error {
	// Nothing else brings the directory of the logs into the journal, or into a new rank's cache.
	if err := errors.Join(d.writer.Mkdir(d.path), d.writer.Mkdir(d.path+"/quiet")); err != nil {
		return err
	}
	settled := []*record{{path: d.path + "/lock"}}
	d.growing = append(d.add("quiet/log", d.saveSynced), d.add("buffered", d.save)...)
	for _, r := range d.growing {
		r.synced = len(r.data) / 2
		settled = append(settled, &record{path: r.path, data: r.data[:r.synced]})
	}
	for _, r := range d.add("replaced", d.replace) {
		r.old = []byte("the old version")
		settled = append(settled, &record{path: r.path, data: r.old})
	}
	for _, r := range append(settled, d.add("settled", nil)...) {
		if err := d.saveSynced(r); err != nil {
			return err
		}
		attr, err := d.writer.Stat(r.path)
		if err != nil {
			return err
		}
		r.mtimeNs = attr.MtimeNs
	}
	return nil
}

// reopen opens the files that will grow, and takes the lock.
func (d *folder) reopen() (err error) {
	for _, r := range d.growing {
		if r.open, err = d.writer.Open(r.path, os.O_WRONLY); err != nil {
			return err
		}
	}
	if d.locked, err = d.writer.Open(d.path+"/lock", os.O_RDWR); err != nil {
		return err
	}
	return d.locked.Flock(false)
}

// writeRecent closes enough new files to get a delegation, under which the jobs will create theirs.
func (d *folder) writeRecent() error {
	for i := range 3 {
		for _, r := range d.add(fmt.Sprint("recent", i), nil) {
			if err := d.save(r); err != nil {
				return err
			}
		}
	}
	d.add("synced", d.saveSynced)
	d.add("closed", d.save)
	return nil
}

func (d *folder) save(r *record) error       { return d.finish(r, false) }
func (d *folder) saveSynced(r *record) error { return d.finish(r, true) }

// finish writes the rest of a file and closes it.
func (d *folder) finish(r *record, fsync bool) (err error) {
	if r.open == nil {
		if r.open, err = d.writer.Open(r.path, os.O_WRONLY|os.O_CREATE); err != nil {
			return err
		}
	}
	defer func() {
		err = errors.Join(err, r.open.Close())
		r.closed.Store(err == nil)
	}()
	if err := r.open.Pwrite(r.data[r.synced:], r.synced); err != nil || !fsync {
		return err
	}
	if err := r.open.Fsync(); err != nil {
		return err
	}
	r.synced = len(r.data)
	return nil
}

func (d *folder) replace(r *record) error {
	if err := d.saveSynced(&record{path: r.path + nextSuffix, data: r.data}); err != nil {
		return err
	}
	err := d.writer.Rename(r.path+nextSuffix, r.path)
	r.closed.Store(err == nil)
	return err
}

// in returns the path of a file in a view of the folder, such as a snapshot.
func (d *folder) in(view string, r *record) string { return view + r.path[len(d.path):] }
