package livesim

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// firstUse is how a new mount first touches a folder after a fault. Any use may make the rank recover
// a size, so only the first can show that it answers too early.
type firstUse string

const (
	readFirst     firstUse = "read"
	statFirst     firstUse = "stat"
	snapshotFirst firstUse = "snap"
	appendFirst   firstUse = "append"
)

// judge checks every file and lock after an absence.
func (s *scene) judge() {
	if s.client != crashes {
		s.awaitWriter()
	}
	fresh := s.mount()
	for _, d := range s.folders {
		dir := d.path
		if d.firstUse == snapshotFirst {
			dir += "/.snap/first"
			s.must(fresh.mkdir(dir))
		}
		for _, r := range d.records {
			name := dir + "/" + r.name
			s.judgeFile(d, r, fresh.useFirst(name, d.firstUse))
			if r.mtime != (wire.Time{}) && d.firstUse != appendFirst {
				if attr, err := fresh.stat(name); err != nil || attr.Mtime != r.mtime {
					s.Errorf("mtime: %s had %v, and has %v (%v)", name, r.mtime, attr.Mtime, err)
				}
			}
		}
		s.judgeLock(d, fresh)
	}
}

// awaitWriter lets the writer store what it has, and checks its list of losses.
func (s *scene) awaitWriter() {
	if err := s.writer.sync(); err != nil && !(s.mayLose() && errors.Is(err, client.ErrLost)) {
		s.Errorf("failed call: sync: %v", err)
	}
	time.Sleep(10 * time.Second) // for its report to reach the monitors
	events := string(s.command("events", "{}"))
	for _, l := range s.writer.Losses().Losses {
		if !s.mayLose() || !strings.HasPrefix(l.Path, "/"+s.folders[0].path+"/") {
			s.Errorf("needless loss: %s of %s: %s", l.What, l.Path, l.Cause)
		} else if !strings.Contains(events, l.Path) {
			s.Errorf("no event: %s of %s is lost", l.What, l.Path)
		}
	}
}

// useFirst returns the content of a file, after a use that depends on its size.
func (u *user) useFirst(name string, use firstUse) []byte {
	if use != statFirst && use != appendFirst {
		return u.contentOf(name)
	}
	attr, err := u.stat(name)
	if errors.Is(err, syscall.ENOENT) {
		return nil
	}
	u.c.must(err)
	var added []byte
	if use == appendFirst {
		added = []byte("appended")
		u.c.must(u.edit(name, func(_ *client.Caller, f *file) error { return f.write(added, attr.Size) }))
	}
	time.Sleep(20 * time.Millisecond) // a late probe ends
	data := bytes.TrimSuffix(u.contentOf(name), added)
	if uint64(len(data)) != attr.Size {
		u.c.Errorf("first stat: %s shows %d of its %d bytes", name, attr.Size, len(data))
	}
	return data
}

func (s *scene) judgeFile(d *folder, r *record, got []byte) {
	name := d.pathOf(r)
	whole := bytes.Equal(got, r.data)
	seen, visited := d.seen[r]
	switch {
	case !bytes.HasPrefix(got, r.data[:r.synced]):
		s.Errorf("synced data: %s has %d bytes, which lack some of the %d that were synced", name, len(got), r.synced)
	case r.old != nil && !whole && !bytes.Equal(got, r.old):
		s.Errorf("synced data: %s has %d bytes, and is neither version", name, len(got))
	case s.client == crashes:
		if visited && !bytes.HasPrefix(seen, r.data[:r.synced]) {
			s.Errorf("synced data: the visitor got %d of the %d bytes of %s", len(seen), r.synced, name)
		}
	case s.isListed(name): // awaitWriter has judged that
	case r.err != nil:
		s.Errorf("failed call: %s: %v", name, r.err)
	case !whole:
		s.Errorf("silent loss: %s has %d of %d bytes", name, len(got), len(r.data))
	case s.visit == reading && s.mayLose(): // an evicted writer may replay its creates after the read
	case visited && !bytes.Equal(seen, r.data):
		s.Errorf("silent gap: %s was closed before the %s, which got %d of %d bytes", name, s.visit, len(seen), len(r.data))
	}
}

// isListed reports whether `capstan lost` would name a file, or its next version.
func (s *scene) isListed(name string) bool {
	for _, l := range s.writer.Losses().Losses {
		if strings.TrimSuffix(l.Path, ".new") == "/"+name {
			return true
		}
	}
	return false
}

// judgeLock expects a lock to last exactly as long as its mount, since nobody else has asked for it.
func (s *scene) judgeLock(d *folder, rival *user) {
	f, err := rival.open(d.path+"/lock", os.O_RDWR)
	s.must(err)
	if s.client == crashes {
		s.must(f.flock(wire.LockWrite, true))
		return
	}
	if err := f.flock(wire.LockWrite, false); !errors.Is(err, syscall.EAGAIN) {
		s.Errorf("lost lock: a rival's flock in %s returns %v", d.path, err)
	} else if err := d.locked.close(); err != nil {
		s.Errorf("lost lock: close in %s: %v", d.path, err)
	}
}
