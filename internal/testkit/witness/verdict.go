package witness

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
)

// Loss is an entry of `capstan lost`.
type Loss struct{ Path, What, Cause string }

// Fate is what has become of the writer.
type Fate struct {
	Crashed   bool
	WaitedFor bool // it has renewed its session all along, so a visitor may cost it nothing
	Losses    []Loss
}

// inSnapshot reports whether only a snapshot lacks the data, which the live file has.
func (l Loss) inSnapshot() bool { return l.What == "snapshot" }

func (w Fate) lists(name string, inSnapshot bool) bool {
	return slices.ContainsFunc(w.Losses, func(l Loss) bool { return l.Path == "/"+name && l.inSnapshot() == inSnapshot })
}

// CheckEvents wants each loss in the text of the cluster's events.
func (w Fate) CheckEvents(events string) error {
	for _, l := range w.Losses {
		if !strings.Contains(events, l.Path) {
			return fmt.Errorf("no event: %s of %s is lost", l.What, l.Path)
		}
	}
	return nil
}

// Judge checks every file and lock through another mount. The jobs and the visit must have ended,
// and a writer that lives must have synced.
func (f *Files) Judge(m Mount, w Fate) error {
	errs := []error{f.visitErr}
	for _, l := range w.Losses {
		if w.WaitedFor || !f.visitExplains(l, w) {
			errs = append(errs, fmt.Errorf("needless loss: %s of %s: %s", l.What, l.Path, l.Cause))
		}
	}
	errs = append(errs, f.eachFolder(func(d *folder) error { return errors.Join(f.judgeFolder(m, d, w), d.judgeLock(m, w)) }))
	return errors.Join(errs...)
}

func (f *Files) visitExplains(l Loss, w Fate) bool {
	visited := strings.HasPrefix(l.Path, "/"+f.folders[0].path+"/")
	if l.inSnapshot() {
		return visited && f.visit == Snapshot
	}
	return visited && f.cutShort(w)
}

// cutShort reports whether the visited program has lost a file to the visitor. Its later changes are then
// lost too, and its waiting calls fail.
func (f *Files) cutShort(w Fate) bool {
	return slices.ContainsFunc(w.Losses, func(l Loss) bool { return slices.Contains(f.changed, l.Path) })
}

func (f *Files) judgeFolder(m Mount, d *folder, w Fate) error {
	view, err := d.firstUse.view(m, d.path)
	if err != nil {
		return err
	}
	var errs []error
	for _, r := range d.records {
		got, err := d.firstUse.read(m, d.in(view, r))
		if err != nil {
			errs = append(errs, err)
			continue
		}
		errs = append(errs, r.judge(got, w, d == f.folders[0] && f.cutShort(w)), f.judgeVisit(r, w))
		if r.mtimeNs != 0 && d.firstUse != appendFirst {
			errs = append(errs, judgeMtime(m, d.in(view, r), r.mtimeNs))
		}
	}
	return errors.Join(errs...)
}

func (r *record) judge(got []byte, w Fate, mayFail bool) error {
	whole := bytes.Equal(got, r.data)
	switch {
	case !bytes.HasPrefix(got, r.data[:r.synced]):
		return fmt.Errorf("synced data: %s has %d bytes, which lack some of the %d that were synced", r.path, len(got), r.synced)
	case r.old != nil && !whole && !bytes.Equal(got, r.old):
		return fmt.Errorf("synced data: %s has %d bytes, and is neither version", r.path, len(got))
	case w.Crashed, w.lists(r.path, false), mayFail && r.err != nil:
		return nil
	case mayFail && r.old != nil && w.lists(r.path+nextSuffix, false): // a rename is listed by its source
		return nil
	case r.err != nil:
		return fmt.Errorf("failed call: %s: %w", r.path, r.err)
	case !whole:
		return fmt.Errorf("silent loss: %s has %d of %d bytes", r.path, len(got), len(r.data))
	}
	return nil
}

func (f *Files) judgeVisit(r *record, w Fate) error {
	seen, visited := f.seen[r]
	if !visited || bytes.Equal(seen, r.data) {
		return nil
	}
	mayComeLater := f.visit == Read && !w.WaitedFor // an evicted writer stores its data when it returns
	if bytes.HasPrefix(seen, r.data[:r.synced]) && (w.Crashed || w.lists(r.path, true) || mayComeLater) {
		return nil
	}
	return fmt.Errorf("silent gap: %s was closed before the %s, which got %d of %d bytes", r.path, f.visit, len(seen), len(r.data))
}

func judgeMtime(m Mount, name string, wantNs int64) error {
	attr, err := m.Stat(name)
	if err == nil && attr.MtimeNs != wantNs {
		return fmt.Errorf("mtime: that of %s has moved by %d ns", name, attr.MtimeNs-wantNs)
	}
	return err
}

// judgeLock expects a lock to last exactly as long as its mount, since nobody else has asked for it.
func (d *folder) judgeLock(rival Mount, w Fate) (err error) {
	f, err := rival.Open(d.path+"/lock", os.O_RDWR)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if w.Crashed {
		return f.Flock(true)
	}
	switch err := f.Flock(false); {
	case err == nil:
		return fmt.Errorf("lost lock: a rival gets %s/lock", d.path)
	case !errors.Is(err, syscall.EAGAIN):
		return err
	}
	return d.locked.Close()
}
