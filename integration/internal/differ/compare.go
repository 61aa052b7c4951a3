package differ

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// objectBytes is the unit in which the mounts may count allocated space.
const objectBytes = 4 << 20

// difference is the first step whose results do not match.
type difference struct {
	step      int
	field     string
	got, want string
}

func compare(p program, got, want trace) *difference {
	for i := range p.steps {
		g, w := got.results[i], want.results[i]
		if g.String() != w.String() {
			return &difference{i, "result", g.String(), w.String()}
		}
		if w.Stat == nil {
			continue
		}
		for _, d := range statFields(p, i, got, want) {
			if d.got != d.want {
				return &d
			}
		}
	}
	return nil
}

// statFields pairs the fields of the stat in step i, in a form that is independent of the file system.
func statFields(p program, i int, got, want trace) (fields []difference) {
	g, w := got.results[i].Stat, want.results[i].Stat
	add := func(name string, value func(trace, *unix.Statx_t) string) {
		fields = append(fields, difference{i, name, value(got, g), value(want, w)})
	}
	type stat = *unix.Statx_t
	kind := w.Mode & unix.S_IFMT
	add("mode", func(_ trace, s stat) string { return fmt.Sprintf("%#o", s.Mode) })
	add("owner", func(_ trace, s stat) string { return fmt.Sprint(s.Uid, ":", s.Gid) })
	add("nlink", func(_ trace, s stat) string { return fmt.Sprint(s.Nlink) })
	add("rdev", func(_ trace, s stat) string { return fmt.Sprint(s.Rdev_major, ":", s.Rdev_minor) })
	add("blksize is usable", func(_ trace, s stat) string { return fmt.Sprint(s.Blksize >= 512 && s.Blksize%512 == 0) })
	add("ino", func(t trace, s stat) string {
		return t.firstSeen(func(_ int, o stat) bool { return o.Ino == s.Ino })
	})
	add("dev", func(t trace, s stat) string {
		return t.firstSeen(func(j int, o stat) bool {
			sameMount := p.steps[j].Actor.mount() == p.steps[i].Actor.mount()
			return sameMount && o.Dev_major == s.Dev_major && o.Dev_minor == s.Dev_minor
		})
	})
	if kind != unix.S_IFDIR { // a directory's size is unspecified
		add("size", func(_ trace, s stat) string { return fmt.Sprint(s.Size) })
	}
	least, most := want.results[i].dataBytes, p.mostAllocated(i)
	if n := int64(g.Blocks) * 512; kind == unix.S_IFREG && (n < least || n > most) {
		fields = append(fields, difference{i, "blocks", fmt.Sprint(n, " bytes"), fmt.Sprint(least, " to ", most)})
	}
	if !p.timed {
		return fields
	}
	add("mtime", func(t trace, s stat) string { return t.describe(s.Mtime) })
	add("ctime", func(t trace, s stat) string { return t.describe(s.Ctime) })
	if g.Mask&w.Mask&unix.STATX_BTIME != 0 {
		add("btime", func(t trace, s stat) string { return t.describe(s.Btime) })
	}
	// The access time of a read may arrive late: await-atime checks it. Any lookup reads a symlink.
	if !p.mayRead(want.stepAt(w.Atime)) && !p.mayRead(got.stepAt(g.Atime)) && kind != unix.S_IFLNK {
		add("atime", func(t trace, s stat) string { return t.describe(s.Atime) })
	}
	return fields
}

// mayRead reports whether step i may count as a read. A mount does not see reads from the page
// cache, so it counts the open or the request for the size that precedes them.
func (p program) mayRead(i int) bool {
	if i < 0 {
		return false
	}
	if s := p.steps[i]; s.Op == "open" {
		return s.Flags&unix.O_ACCMODE != unix.O_WRONLY
	}
	return slices.Contains([]string{"pread", "contents", "readdir", "seek-end"}, p.steps[i].Op)
}

// mostAllocated bounds the space of any file at step i: a write touches at most two objects, and
// ext4 may spend a block on xattrs.
func (p program) mostAllocated(i int) int64 {
	n := int64(pageBytes)
	for _, s := range p.steps[:i] {
		if strings.HasSuffix(s.Op, "write") || s.Op == "fallocate" || s.Op == "mmap" {
			n += 2 * objectBytes
		}
	}
	return n
}

func (t trace) firstSeen(same func(step int, s *unix.Statx_t) bool) string {
	for i, r := range t.results {
		if r.Stat != nil && same(i, r.Stat) {
			return fmt.Sprint("first seen in step ", i)
		}
	}
	return "never seen"
}

// stepAt returns the step during which a time was current, or -1.
func (t trace) stepAt(ts unix.StatxTimestamp) int {
	ns := ts.Sec*1e9 + int64(ts.Nsec)
	if ns <= t.began {
		return -1
	}
	return slices.IndexFunc(t.results, func(r Result) bool { return ns <= r.ended })
}

func (t trace) describe(ts unix.StatxTimestamp) string {
	if i := t.stepAt(ts); i >= 0 {
		return fmt.Sprint("the time of step ", i)
	}
	at := time.Unix(ts.Sec, int64(ts.Nsec))
	if age := time.Unix(0, t.began).Sub(at); age >= 0 && age < stepLimit {
		return "the start of the program"
	}
	return at.UTC().Format(time.RFC3339Nano)
}
