package mdsim

import (
	"github.com/capstan-fs/capstan/wire"
)

// proc is a process on a client: one thing after the other.
type proc struct {
	id   uint64
	c    *client
	busy *record // what it waits for
	stop bool
	open []openFile
}

type openFile struct {
	ino wire.Ino
	gen int // of the client's instance: an eviction closes it
}

func (c *client) newProc() {
	p := &proc{c: c, id: uint64(c.num)<<8 | uint64(len(c.procs)+1)}
	c.procs = append(c.procs, p)
	c.w.after(c.w.between(0, 10*ms), p.next)
}

func (p *proc) idle() bool { return p.stop && p.busy == nil }

func (p *proc) rest() {
	w := p.c.w
	p.busy = nil
	d := w.between(0, 2*w.pace)
	if w.dice(0.02) {
		d = w.between(0, 40*w.pace)
	}
	w.after(d+p.c.standBack(), func() { p.c.do(p.next) })
}

// next does something somewhere: it walks down from the root by names, as a kernel does.
func (p *proc) next() {
	if p.c.dead || p.stop || p.c.w.healed {
		p.stop, p.busy = true, nil
		return
	}
	p.walk(wire.RootIno, p.c.w.depth(), p.act)
}

func (w *World) depth() int {
	n := 0
	for n < w.deep && w.dice(0.65) {
		n++
	}
	return n
}

func (w *World) dirName() string  { return w.names[w.rng.IntN(w.dirNames)] }
func (w *World) fileName() string { return w.names[w.dirNames+w.rng.IntN(len(w.names)-w.dirNames)] }

func (w *World) anyName() string {
	if w.dice(0.3) {
		return w.dirName()
	}
	return w.fileName()
}

// walk goes depth directories down, as far as there are any, and calls then in the last one.
func (p *proc) walk(dir wire.Ino, depth int, then func(wire.Ino)) {
	if depth == 0 {
		then(dir)
		return
	}
	p.wait(func(k func(*record)) { p.c.lookup(dir, p.c.w.dirName(), k) }, func(r *record) {
		if r.errno != 0 || r.got == 0 || !p.c.isDir(r.got) {
			then(dir)
			return
		}
		p.walk(r.got, depth-1, then)
	})
}

// isDir as far as the client knows; what only another rank can show is one for now.
func (c *client) isDir(ino wire.Ino) bool {
	in := c.nodes[ino]
	return in != nil && (in.attr.Mode&0170000 == 0 || in.isDir())
}

// wait notes what the process is about until it is answered.
func (p *proc) wait(ask func(func(*record)), then func(*record)) {
	answered := false
	at := len(p.c.w.history)
	ask(func(r *record) {
		answered = true
		p.busy = nil
		if p.c.dead {
			return
		}
		then(r)
	})
	if !answered {
		p.busy = p.c.w.history[min(at, len(p.c.w.history)-1)]
	}
}

func (p *proc) then(ask func(func(*record))) { p.wait(ask, func(*record) { p.rest() }) }

// kinds of what a process does; plan.go says how often.
const (
	doLookup = iota
	doStat
	doList
	doCreate
	doMkdir
	doUnlink
	doRmdir
	doRename
	doLink
	doChmod
	doPin
	doMove
	doSpread
	doOpen
	doForget
	doLock
	doSums
	doClaim
	dos
)

func (w *World) pick(weights []int) int {
	total := 0
	for _, k := range weights {
		total += k
	}
	d := w.rng.IntN(max(total, 1))
	for i, k := range weights {
		if d < k {
			return i
		}
		d -= k
	}
	return 0
}

func (p *proc) act(dir wire.Ino) {
	c, w := p.c, p.c.w
	w.res.Ops++
	if w.async && dir != wire.RootIno && (c.num == 1 && w.dice(0.3) || w.dice(0.03)) {
		p.startBurst(dir)
		return
	}
	switch w.pick(w.mix[:]) {
	case doLookup:
		p.then(func(k func(*record)) { c.lookup(dir, w.anyName(), k) })
	case doStat:
		if len(p.open) > 0 && w.dice(0.5) {
			p.statOpen(p.open[w.rng.IntN(len(p.open))])
			return
		}
		p.find(dir, func(ino wire.Ino) { p.then(func(k func(*record)) { c.stat(ino, k) }) })
	case doList:
		p.then(func(k func(*record)) { c.list(dir, k) })
	case doCreate:
		p.then(func(k func(*record)) { c.make(wire.OpCreate, dir, w.anyName(), w.dice(0.7), k) })
	case doMkdir:
		p.then(func(k func(*record)) { c.make(wire.OpMkdir, dir, w.dirName(), true, k) })
	case doUnlink:
		p.then(func(k func(*record)) { c.remove(wire.OpUnlink, dir, w.anyName(), k) })
	case doRmdir:
		p.then(func(k func(*record)) { c.remove(wire.OpRmdir, dir, w.dirName(), k) })
	case doRename:
		p.walk(wire.RootIno, w.depth(), func(to wire.Ino) {
			if w.dice(0.3) {
				to = dir
			}
			flags := []uint32{0, 0, 0, wire.RenameNoReplace, wire.RenameExchange}[w.rng.IntN(5)]
			from, into := w.anyName(), w.anyName()
			if w.dice(0.5) { // a directory, most often to where one may be
				from, into = w.dirName(), w.dirName()
			}
			p.then(func(k func(*record)) { c.rename(dir, from, to, into, flags, k) })
		})
	case doLink:
		p.find(dir, func(ino wire.Ino) {
			p.walk(wire.RootIno, w.depth(), func(to wire.Ino) {
				p.then(func(k func(*record)) { c.linkTo(ino, to, w.fileName(), k) })
			})
		})
	case doChmod:
		p.find(dir, func(ino wire.Ino) {
			p.then(func(k func(*record)) { c.chmod(ino, 0o600+uint32(w.rng.IntN(64)), k) })
		})
	case doPin:
		if dir == wire.RootIno {
			p.rest()
			return
		}
		p.then(func(k func(*record)) {
			if w.rules && w.rng.IntN(2) == 0 {
				c.rule(dir, k)
				return
			}
			c.pin(dir, w.rng.IntN(w.ranks+1)-1, k)
		})
	case doMove:
		if dir != wire.RootIno {
			c.move(dir, wire.Rank(w.rng.IntN(w.ranks)))
		}
		p.rest()
	case doSpread:
		c.spread(dir)
		p.rest()
	case doOpen:
		if n := len(p.open); n > 0 && w.dice(0.6) {
			p.close()
			p.rest()
			return
		}
		p.find(dir, p.hold)
	case doLock:
		if len(p.open) == 0 {
			p.find(dir, p.hold)
			return
		}
		p.lockFile()
	case doClaim:
		if len(p.open) == 0 {
			p.find(dir, p.hold)
			return
		}
		p.claim()
	case doSums:
		p.then(func(k func(*record)) { c.sums(dir, k) })
	case doForget:
		if len(c.all) > 1 {
			c.forget(c.all[1+w.rng.IntN(len(c.all)-1)])
		}
		p.rest()
	}
}

// find looks some file up and goes on with it, if it is there.
func (p *proc) find(dir wire.Ino, then func(wire.Ino)) {
	p.wait(func(k func(*record)) { p.c.lookup(dir, p.c.w.anyName(), k) }, func(r *record) {
		if r.errno != 0 || r.got == 0 {
			p.rest()
			return
		}
		then(r.got)
	})
}

// hold opens a file for reading, and keeps it open for a while: it must not go away.
func (p *proc) hold(ino wire.Ino) {
	c := p.c
	if c.isDir(ino) {
		p.rest()
		return
	}
	gen := c.gen
	rec := c.note(record{op: wire.OpOpen, ino: ino})
	p.wait(func(k func(*record)) {
		in := c.node(ino)
		in.opens++
		c.ask(&wire.Request{Op: wire.OpOpen, Ino: ino, Want: in.wanted()}, rec, k)
	}, func(r *record) {
		if c.gen == gen {
			if r.errno == 0 && r.ret != 0 {
				p.open = append(p.open, openFile{ino, gen})
			} else if in := c.nodes[ino]; in != nil {
				in.opens--
			}
		}
		p.rest()
	})
}

// statOpen asks a rank for a file that is open: it must not have gone away, whatever became of its names.
func (p *proc) statOpen(f openFile) {
	c := p.c
	if f.gen != c.gen {
		p.rest()
		return
	}
	rec := c.note(record{op: wire.OpGetattr, ino: f.ino})
	p.then(func(k func(*record)) {
		c.ask(&wire.Request{Op: wire.OpGetattr, Ino: f.ino, Mask: statMask}, rec, func(r *record) {
			if r.ret != 0 && gone(r.errno) && f.gen == c.gen {
				c.w.fail("c%d has a file open, and it is gone: %v", c.num, r)
			}
			k(r)
		})
	})
}

func (p *proc) close() {
	f := p.open[0]
	p.open = p.open[1:]
	if in := p.c.nodes[f.ino]; f.gen == p.c.gen && in != nil && in.opens > 0 {
		in.opens--
		if in.opens == 0 {
			p.c.update(in, nil)
		}
	}
}
