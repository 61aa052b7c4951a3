package mdsim

import (
	"strconv"

	"github.com/capstan-fs/capstan/wire"
)

// Recursive statistics. A read has everything that anybody was answered before it began, over any number of ranks, unless one of
// these did not answer for long (docs/internals/quotas.md). So it is a part of the history like any other answer, and of what went on
// at the same time each change may be in it or not.

// sumsPatience is less than the time after which a rank gives up on another one.
const sumsPatience = 200 * ms

// sums reads how many files, or directories, are below one.
func (c *client) sums(dir wire.Ino, then func(*record)) {
	rec := c.note(record{op: wire.OpGetvxattr, ino: dir, dirs: c.w.ticks%2 == 0})
	name := "ceph.dir.rfiles"
	if rec.dirs {
		name = "ceph.dir.rsubdirs"
	}
	c.ask(&wire.Request{Op: wire.OpGetvxattr, Ino: dir, Xname: name}, rec, func(r *record) {
		r.void = r.void || r.errno == eNODATA || r.until-r.at >= sumsPatience
		if c.w.res.Sums++; r.ret != 0 && !r.void {
			c.w.res.SumsJudged++
		}
		then(r)
	})
}

// blur is by how much a read may differ from what one moment shows: ranks say at different moments what they have. Negative: by
// anything, for what was renamed meanwhile may be a directory with much below it.
func (w *World) blur(read *record) (n int32) {
	passes := false // a file is counted at another name from now on, and for a moment nowhere
	for _, r := range w.history {
		if !r.changes() || r.void || r.errno != 0 || r.call > read.ret || r.ret != 0 && r.ret < read.call {
			continue
		}
		switch r.op {
		case wire.OpRename:
			return -1
		case wire.OpUnlink:
			passes = true
			n++
		case wire.OpSetattr:
		default:
			n++
		}
	}
	if n == 1 && !passes {
		return 0 // it was before the read, or after it
	}
	return n
}

// sumFits: what a read says is below a directory. A file is counted at the first of its names only, which may be elsewhere.
func (s *search) sumFits(o *op, r *record) bool {
	least, most := int32(0), int32(0)
	if r.dirs {
		least = 1
	}
	seen := map[int32]int32{}
	s.visit(o.i, func(i int32) {
		if s.isDir[i] {
			if r.dirs {
				least++
			}
		} else if !r.dirs {
			seen[i]++
		}
	})
	most = least
	for i, n := range seen {
		if most++; n == s.get(i, cellNlink) {
			least++
		}
	}
	return int32(r.sum) >= least-o.blur && int32(r.sum) <= most+o.blur
}

// visit shows all that names below a directory lead to.
func (s *search) visit(d int32, fn func(int32)) {
	for n := range s.nnames {
		if i := s.get(d, cells+n); i != 0 {
			if fn(i); s.isDir[i] {
				s.visit(i, fn)
			}
		}
	}
}

func (rec *record) takeSum(value []byte) { rec.sum, _ = strconv.Atoi(string(value)) }
