package mdsim

import "github.com/capstan-fs/capstan/caps"

// regionsClass opens files for writing, with claims that keep changing. It runs only by name.
var regionsClass = class{"regions", func(w *World) {
	w.names, w.dirNames, w.deep = []string{"d", "a"}, 1, 1
	w.mix = [dos]int{doOpen: 20, doClaim: 40, doStat: 8, doCreate: 8, doMkdir: 4, doUnlink: 1, doPin: 3, doMove: 3}
	w.nclients, w.pace = 3, 10*ms
	w.only(bCrash, bFreeze, bMute, bIce, bKill)
}}

// claim makes the client a writer of a random range of an open file.
func (p *proc) claim() {
	c, w := p.c, p.c.w
	if f := p.open[w.rng.IntN(len(p.open))]; f.gen == c.gen {
		in, off := c.node(f.ino), w.rng.Uint64N(16)
		in.claim = &caps.Region{Ranges: []caps.Range{{Off: off, End: off + 2}}}
		c.update(in, nil)
	}
	p.rest()
}

// checkFileCaps fails if one client may buffer bytes that another may read or write.
func (w *World) checkFileCaps(a, b *node) {
	const io = caps.FileRd | caps.FileWr
	x, y := &a.cap, &b.cap
	if x.issued&io != 0 && y.issued&io != 0 && x.region.Conflicts(y.region) ||
		x.issued&caps.FileMask != 0 && y.issued&caps.FileMask != 0 && (x.issued|y.issued)&(caps.FileExcl|caps.FileBuffer) != 0 {
		w.fail("c%d has %v of %v in %v, beside c%d with %v in %v", a.c.num, x.issued, a.ino, x.region, b.c.num, y.issued, y.region)
	}
}

// fenced reports whether the OSDs refuse the client, which may not know it yet.
func (c *client) fenced() bool {
	_, listed := c.w.mon.state.OSD.Blocklist[c.inst]
	return listed
}
