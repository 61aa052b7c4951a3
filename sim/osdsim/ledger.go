package osdsim

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

const (
	ledgerPrefix  = "blocks"
	ledgerObjects = 3
	ledgerBlocks  = 4 // of each
)

// ledger follows the blocks of some objects, which rot on any disk, whatever the others have. Only an
// injected fault may take the last durable copy of a block's acknowledged content. When the faults have
// ended, every member must have every block that was left.
type ledger struct {
	w      *World
	writer *client
	blocks []*ledgerBlock
}

type ledgerBlock struct {
	object  string
	off     uint64
	content []byte // nil before the first write is acknowledged, and during each write
	lost    bool   // a fault has taken the last copy
	// released are the OSDs outside the PG for which a read-back has begun. They may delete their copies
	// whatever rots later (R12).
	released map[wire.OSDID]bool
}

func (b *ledgerBlock) String() string { return fmt.Sprintf("the block at %d of %s", b.off, b.object) }

func (b *ledgerBlock) expected() bool { return b.content != nil && !b.lost }

func (b *ledgerBlock) heldBy(n *node) bool { return n.store.Holds(b.object, b.off, b.content) }

func (b *ledgerBlock) pg(m *clustermap.OSDMap) wire.PGID {
	return m.PGOf(wire.ObjectID{Pool: mon.MetaPool, Name: b.object})
}

func inLedger(object string) bool { return strings.HasPrefix(object, ledgerPrefix) }

// start begins the writes and the rot. Without it the ledger is empty.
func (l *ledger) start(w *World) {
	l.w = w
	l.writer = w.addClient(98)
	l.writer.stop = true
	for i := range uint64(ledgerObjects * ledgerBlocks) {
		l.blocks = append(l.blocks, &ledgerBlock{object: fmt.Sprint(ledgerPrefix, i/ledgerBlocks),
			off: i % ledgerBlocks * blockBytes, released: map[wire.OSDID]bool{}})
	}
	l.use()
	l.rot()
}

// use writes or reads one block, and goes on when that is answered. It begins by writing them all.
func (l *ledger) use() {
	w, c := l.w, l.writer
	if w.healed {
		return
	}
	b, rest := l.blocks[w.fate.IntN(len(l.blocks))], w.fate.Int64N(second)
	if int(c.tid) < len(l.blocks) {
		b, rest = l.blocks[c.tid], 0
	}
	c.tid++
	q := &clientOp{tid: c.tid, first: c.m.Epoch, rec: &record{client: c.num, kind: kRead, obj: b.object},
		ops: []wire.ObjOp{{Kind: wire.ObjRead, Off: b.off, Len: blockBytes}}}
	if b.content == nil || w.fate.IntN(4) > 0 {
		q.rec.kind = kWrite
		q.ops[0] = wire.ObjOp{Kind: wire.ObjWrite, Off: b.off, Data: bytes.Repeat(fmt.Appendf(nil, "%8d", c.tid), blockBytes/8)}
		b.content = nil
	}
	q.result = func(m *wire.OSDReply) {
		switch {
		case q.rec.kind == kWrite && m.Errno != 0:
			w.fail("ledger: the write of %v fails with errno %d", b, m.Errno)
		case q.rec.kind == kWrite:
			b.content = q.ops[0].Data
			b.lost = false
			l.writeOff(b) // a disk may have died since it was written
		case m.Errno == 0 && !bytes.Equal(m.Ops[0].Data, b.content):
			w.fail("ledger: %v reads as %.8q, not %.8q", b, m.Ops[0].Data, b.content)
		}
		w.after(rest, l.use)
	}
	c.submit(q)
}

// rot damages one block on some of the disks, running or not.
func (l *ledger) rot() {
	w := l.w
	if w.healed {
		return
	}
	b := l.blocks[w.fate.IntN(len(l.blocks))]
	for _, n := range w.nodes {
		if b.content != nil && w.fate.IntN(2) == 0 {
			w.log("%v rots on osd.%d", b, n.id)
			for _, pg := range n.store.PGs() {
				n.store.DamageAt(pg, b.object, b.off, blockBytes)
			}
			w.res.Rot++
		}
	}
	l.writeOff(b)
	w.after(w.fate.Int64N(second), l.rot)
}

// writeOff follows a fault that may have taken the last copies of blocks.
func (l *ledger) writeOff(blocks ...*ledgerBlock) {
	for _, b := range blocks {
		keeps := func(n *node) bool { return !b.released[n.id] && b.heldBy(n) }
		if b.expected() && !slices.ContainsFunc(l.w.nodes, keeps) {
			l.w.log("the fault has taken the last copy of %v", b)
			b.lost = true
		}
	}
}

// noteScrubs follows each step of an OSD, and updates released.
func (l *ledger) noteScrubs(n *node) {
	for _, b := range l.blocks {
		if n.m == nil || !n.core.Scrubbed(b.pg(n.m)).Running {
			continue
		}
		cfg := n.m.PGs[b.pg(n.m)]
		for _, x := range l.w.nodes {
			if mb := (clustermap.Member{ID: x.id, UUID: x.store.UUID()}); !cfg.Has(mb) && !cfg.HasLearner(mb) {
				b.released[x.id] = true
			}
		}
	}
}

// mapChanged counts on the copies of OSDs that have become members again.
func (l *ledger) mapChanged(m *clustermap.OSDMap) {
	for _, b := range l.blocks {
		for _, mb := range m.PGs[b.pg(m)].InSync {
			delete(b.released, mb.ID)
		}
	}
}

// check follows whatever an OSD has made durable.
func (l *ledger) check(n *node) {
	for _, b := range l.blocks {
		if b.expected() && !slices.ContainsFunc(l.w.nodes, b.heldBy) {
			l.w.fail("ledger: osd.%d has destroyed the last copy of %v", n.id, b)
		}
	}
}

// final follows the last scrubs.
func (l *ledger) final() {
	for _, b := range l.blocks {
		m := l.w.mon.M
		for _, mb := range m.PGs[b.pg(m)].InSync {
			if b.expected() && !b.heldBy(l.w.nodes[mb.ID]) {
				l.w.fail("ledger: %v has a good copy, and osd.%d still lacks it", b, mb.ID)
			}
		}
	}
}
