package witness

import (
	"errors"
	"os"
	"sync"
	"syscall"
	"time"
)

// Files are the files of one writer across one fault.
type Files struct {
	folders []*folder // a visitor uses only the first

	visit    Visit
	seen     map[*record][]byte // by the visitor, of files that were closed before it came
	changed  []string           // by the visitor
	visitErr error
}

// Write creates the old files in an existing directory, and syncs them. visited and writer are two
// programs on one mount. The first has the folder that a visitor uses.
func Write(visited, writer Mount, dir string) (*Files, error) {
	f := &Files{visit: NoVisit, seen: map[*record][]byte{}}
	for _, use := range []firstUse{readFirst, statFirst, snapshotFirst, appendFirst} {
		f.folders = append(f.folders, &folder{writer: writer, path: dir + "/" + string(use), firstUse: use})
	}
	f.folders[0].writer = visited
	if err := f.eachFolder((*folder).writeOld); err != nil {
		return nil, err
	}
	return f, writer.Sync()
}

// eachFolder works on all in parallel.
func (f *Files) eachFolder(do func(*folder) error) error {
	errs := make([]error, len(f.folders))
	var all sync.WaitGroup
	for i, d := range f.folders {
		all.Go(func() { errs[i] = do(d) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// Resume leaves the writer with open files, locks, buffers and delegations. The fault must follow at
// once, because an idle delegation ends after half a second.
func (f *Files) Resume() error {
	if err := f.eachFolder((*folder).reopen); err != nil {
		return err
	}
	return f.eachFolder((*folder).writeRecent)
}

// Work appends, creates and replaces files. Each has a goroutine, since any call may wait until the
// fault ends. The large logs get a head start: behind another change, an fsync waits for the rank.
func (f *Files) Work(jobs *sync.WaitGroup, headStart time.Duration) {
	start := func(records []*record) {
		for _, r := range records {
			if r.job != nil {
				jobs.Go(func() { r.err = r.job(r) })
			}
		}
	}
	for _, d := range f.folders {
		start(d.records[:1])
	}
	time.Sleep(headStart)
	for _, d := range f.folders {
		start(d.records[1:])
	}
}

// Done counts the jobs of Work that have succeeded by now.
func (f *Files) Done() (n int) {
	for _, d := range f.folders {
		for _, r := range d.records {
			if r.job != nil && r.closed.Load() {
				n++
			}
		}
	}
	return n
}

// Visit is what another client does during the fault, in one of the writer's directories.
type Visit string

// The visits.
const (
	NoVisit  Visit = "alone"
	Read     Visit = "read"
	Snapshot Visit = "snapshot"
	Change   Visit = "change"
)

// Receive lets another client read the files that are closed by now, or a new snapshot of them, or
// change those that grow. Judge reports its errors.
func (f *Files) Receive(visitor Mount, v Visit) {
	f.visit = v
	switch v {
	case Read, Snapshot:
		f.visitErr = f.readClosed(visitor, f.folders[0])
	case Change:
		f.visitErr = f.changeGrowing(visitor, f.folders[0])
	}
}

// changeGrowing writes the byte that each file begins with anyway, so its expected content stays.
func (f *Files) changeGrowing(visitor Mount, d *folder) error {
	for _, r := range d.growing {
		f.changed = append(f.changed, "/"+r.path)
		file, err := visitor.Open(r.path, os.O_WRONLY)
		if err != nil {
			return err
		}
		if err := errors.Join(file.Pwrite(r.data[:1], 0), file.Fsync(), file.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (f *Files) readClosed(visitor Mount, d *folder) error {
	var closed []*record
	for _, r := range d.records {
		if r.closed.Load() {
			closed = append(closed, r)
		}
	}
	view := d.path
	if f.visit == Snapshot {
		view += "/.snap/meanwhile"
		if err := visitor.Mkdir(view); errors.Is(err, syscall.EBUSY) {
			return nil
		} else if err != nil {
			return err
		}
	}
	for _, r := range closed {
		data, err := contentOf(visitor, d.in(view, r))
		if err != nil {
			return err
		}
		f.seen[r] = data
	}
	return nil
}
