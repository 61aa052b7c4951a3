package osdsim

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

const (
	ledgerPrefix  = "blocks"
	ledgerObjects = 3
	ledgerBlocks  = 4 // of each
	ledgerKeys    = 2 // of each

	ledgerSnapshot wire.SnapID = 1
)

// ledger follows the blocks and keys of some objects, which rot on any disk, whatever the others have.
// Only an injected fault may take the last durable copy of a piece's acknowledged content, whichever
// version of the object has it. When the faults have ended, every member must have every piece that was
// left. rows.go does the same for shards.
type ledger struct {
	w      *World
	writer *client
	pieces []*ledgerPiece
	keep   *wire.Keep             // once the snapshot is taken
	busy   string                 // the object that is being written
	next   *ledgerPiece           // to be written next, if any
	layers map[objectVersion]bool // that have committed
}

func inLedger(object string) bool {
	_, head := wire.ParseLayer(object)
	return strings.HasPrefix(head, ledgerPrefix)
}

// start begins the writes and the rot. Without it the ledger is empty.
func (l *ledger) start(w *World) {
	l.w = w
	l.layers = map[objectVersion]bool{}
	l.writer = w.addClient(98)
	l.writer.stop = true
	add := func(p ledgerPiece) {
		p.released = map[wire.OSDID]bool{}
		l.pieces = append(l.pieces, &p)
	}
	for i := range ledgerObjects {
		object := fmt.Sprint(ledgerPrefix, i)
		for block := range uint64(ledgerBlocks) {
			add(ledgerPiece{piece: piece{object: object, off: block * blockBytes}})
		}
		for key := range ledgerKeys {
			add(ledgerPiece{piece: piece{object: object, key: fmt.Sprint("key", key)}})
		}
	}
	add(ledgerPiece{piece: piece{object: ledgerPrefix + ".names", key: "name"}, isName: true})
	l.use()
	l.rot()
}

// use writes or reads one piece, and goes on when that is answered. It begins by writing them all.
func (l *ledger) use() {
	w, c := l.w, l.writer
	if w.healed {
		return
	}
	if l.keep == nil && int(c.tid) >= len(l.pieces) && w.fate.IntN(3) == 0 {
		l.takeSnapshot()
	}
	p, rest := l.pieces[w.fate.IntN(len(l.pieces))], w.fate.Int64N(second/2)
	if l.keep == nil && int(c.tid) < len(l.pieces) {
		p, rest = l.pieces[c.tid], 0
	}
	if l.next != nil {
		p, l.next = l.next, nil
	}
	q := l.newOp(p, func() { // also after a refusal for lack of space, which leaves the content unknown
		l.busy = ""
		w.after(rest, l.use)
	})
	if p.content == nil || p.snap == 0 && !p.isName && w.fate.IntN(4) > 0 {
		l.write(q, p)
	} else {
		l.read(q, p)
	}
	c.submit(q)
}

func (l *ledger) newOp(p *ledgerPiece, then func()) *clientOp {
	c := l.writer
	c.tid++
	return &clientOp{tid: c.tid, first: c.m.Epoch, rec: &record{client: c.num, obj: p.object}, snap: p.snap, then: then}
}

func (l *ledger) write(q *clientOp, p *ledgerPiece) {
	step, content := p.writeStep(q.tid)
	q.rec.kind = kWrite
	q.ops = []wire.ObjOp{step}
	q.keep = l.keep
	p.content = nil
	l.busy = p.object
	q.result = func(m *wire.OSDReply) {
		if m.Errno == 0 {
			p.content = content
			p.since = m.Version
			p.lost = false
			l.writeOff() // a disk may have died since it was written
		} else if m.Errno != enospc || l.w.room == 0 {
			l.w.fail("ledger: the write of %v fails with errno %d", p, m.Errno)
		}
		q.then()
	}
}

func (l *ledger) read(q *clientOp, p *ledgerPiece) {
	q.ops = []wire.ObjOp{p.readStep()}
	q.result = func(m *wire.OSDReply) {
		if m.Errno != eio && (m.Errno != 0 || !p.isRead(m.Ops[0])) {
			l.w.fail("ledger: %v is not read as %.8q: errno %d", p, p.content, m.Errno)
		}
		q.then()
	}
}

// takeSnapshot adds a piece for each content that later writes must keep.
func (l *ledger) takeSnapshot() {
	l.w.log("the ledger takes its snapshot")
	l.keep = &wire.Keep{ID: ledgerSnapshot}
	for _, p := range l.pieces {
		if p.content != nil && !p.isName {
			kept := *p
			kept.snap = ledgerSnapshot
			kept.released = maps.Clone(p.released)
			l.pieces = append(l.pieces, &kept)
		}
	}
}

// rot damages one piece on some of the disks, running or not.
func (l *ledger) rot() {
	w := l.w
	if w.healed {
		return
	}
	p := l.pieces[w.fate.IntN(len(l.pieces))]
	settled := p.content != nil && (p.snap == 0 || l.busy != p.object) // a MemStore cannot rot what is in flight
	// Often the last copy is left on an OSD that is down, and a write follows.
	sparesDown := w.fate.IntN(2) == 0 && slices.ContainsFunc(w.nodes, func(n *node) bool { return n.core == nil })
	if settled && sparesDown && l.next == nil {
		l.next = p
	}
	for _, n := range w.nodes {
		if settled && (sparesDown && n.core != nil || !sparesDown && w.fate.IntN(2) == 0) {
			w.log("%v rots on osd.%d", p, n.id)
			p.rot(n.store)
			w.res.Rot++
		}
	}
	l.writeOff()
	w.after(w.fate.Int64N(second/2), l.rot)
}

// writeOff follows a fault that may have taken the last copies of pieces.
func (l *ledger) writeOff() {
	for _, p := range l.pieces {
		keeps := func(n *node) bool { return !p.released[n.id] && l.isCommittedIn(n.store, p) }
		if p.expected() && !slices.ContainsFunc(l.w.nodes, keeps) {
			l.w.log("the fault has taken the last copy of %v", p)
			p.lost = true
		}
	}
}

// goesBack precedes the fault that replaces an OSD's disk with an image. No history has the version at
// which the image was taken, so its earlier versions of objects repair nothing (R11).
func (l *ledger) goesBack(n *node, image *osd.MemStore) {
	for _, p := range l.pieces {
		if versionIn(image, p.object) != versionIn(n.store, p.object) {
			p.released[n.id] = true
		}
	}
}

// isCommittedIn is heldBy without two kinds of copies: those of a cut entry, whose bytes a resent write has
// stored again, and those that have rotted before they were durable.
func (l *ledger) isCommittedIn(s *osd.MemStore, p *ledgerPiece) bool {
	layer := p.piece
	layer.object = wire.LayerName(p.snap, p.object)
	headAt, layerAt := versionIn(s, p.object), versionIn(s, layer.object)
	return len(p.copiedBy) == 0 && p.inHead(s) && !headAt.Less(p.since) && p.goodIn(s, headAt) ||
		p.inLayer(s) && l.layers[objectVersion{layer.object, layerAt}] && layer.goodIn(s, layerAt)
}

// isCopied reports whether a good copy of a piece has been committed to its layer.
func (l *ledger) isCopied(p *ledgerPiece) bool {
	return slices.ContainsFunc(p.copiedBy, func(x objectVersion) bool { return l.layers[x] })
}

func (l *ledger) committed(h *wire.LogEntry) {
	if id, _ := wire.ParseLayer(h.Object); id != 0 && inLedger(h.Object) {
		l.layers[objectVersion{h.Object, h.Version}] = true
	}
}

// noteScrubs follows each step of an OSD, and updates released.
func (l *ledger) noteScrubs(n *node) {
	for _, p := range l.pieces {
		if n.m == nil || !n.core.Scrubbed(p.pg(n.m)).Running {
			continue
		}
		cfg := n.m.PGs[p.pg(n.m)]
		for _, x := range l.w.nodes {
			if mb := (clustermap.Member{ID: x.id, UUID: x.store.UUID()}); !cfg.Has(mb) && !cfg.HasLearner(mb) {
				p.released[x.id] = true
			}
		}
	}
}

// mapChanged counts on the copies of OSDs that have become members again.
func (l *ledger) mapChanged(m *clustermap.OSDMap) {
	for _, p := range l.pieces {
		for _, mb := range m.PGs[p.pg(m)].InSync {
			delete(p.released, mb.ID)
		}
	}
}

// check follows whatever an OSD has made durable.
func (l *ledger) check(n *node) {
	for _, p := range l.pieces {
		if layer := wire.LayerName(p.snap, p.object); p.inLayer(n.store) && !l.isCopied(p) {
			p.copiedBy = append(p.copiedBy, objectVersion{layer, versionIn(n.store, layer)})
			p.copiedBy = slices.Compact(p.copiedBy)
		}
		switch {
		case !p.expected() || slices.ContainsFunc(l.w.nodes, p.heldBy):
		default:
			l.w.fail("ledger: osd.%d has destroyed the last copy of %v", n.id, p)
		}
	}
}

// final follows the last scrubs. It also reads the lost pieces, which must not have another content.
func (l *ledger) final() {
	w := l.w
	if len(l.pieces) > 0 { // the writer may be fenced
		l.writer = w.addClient(98)
		l.writer.stop = true
	}
	for _, p := range l.pieces {
		for _, n := range w.membersOf(w.mon.M.PGs[p.pg(w.mon.M)]) {
			if p.expected() && !p.inHead(n.store) && !p.inLayer(n.store) {
				w.fail("ledger: %v has a good copy, and osd.%d still lacks it", p, n.id)
			}
		}
		if p.content != nil && p.lost {
			w.await("the last read of "+p.String(), func(done func()) {
				q := l.newOp(p, done)
				l.read(q, p)
				l.writer.submit(q)
			})
		}
	}
}
