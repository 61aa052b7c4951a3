package osdsim

import (
	"bytes"
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// ledgerPiece is a block or key that the ledger follows, in the live object or in the snapshot.
type ledgerPiece struct {
	piece
	snap   wire.SnapID
	isName bool // it is written once, and rot changes the key itself

	content []byte       // nil before the first write is acknowledged, and during each write
	since   wire.Version // of that write
	lost    bool         // a fault has taken the last copy
	// copiedBy are versions of the layer with a good copy. The layer then has no source, and no head can
	// repair it.
	copiedBy []objectVersion
	// released are the OSDs outside the PG for which a read-back has begun. They may delete their copies
	// whatever rots later (R12).
	released map[wire.OSDID]bool
}

func (p *ledgerPiece) String() string { return fmt.Sprintf("%v at snapshot %d", p.piece, p.snap) }

func (p *ledgerPiece) expected() bool { return p.content != nil && !p.lost }

func (p *ledgerPiece) pg(m *clustermap.OSDMap) wire.PGID {
	return m.PGOf(wire.ObjectID{Pool: mon.MetaPool, Name: p.object})
}

func (p *ledgerPiece) heldBy(n *node) bool {
	return p.inHead(n.store) || p.inLayer(n.store)
}

func (p *ledgerPiece) inHead(s *osd.MemStore) bool {
	if p.key != "" {
		return s.HoldsKey(p.object, p.key, p.content)
	}
	return s.Holds(p.object, p.off, p.content)
}

func (p *ledgerPiece) inLayer(s *osd.MemStore) bool {
	switch {
	case p.snap == 0:
		return false
	case p.key != "":
		return s.HoldsKey(wire.LayerName(p.snap, p.object), p.key, append([]byte{1}, p.content...))
	default:
		return s.Holds(wire.LayerName(p.snap, p.object), p.off, p.content)
	}
}

// writeStep returns a step that gives the piece a content which it has never had.
func (p *ledgerPiece) writeStep(tid wire.Tid) (step wire.ObjOp, content []byte) {
	content = fmt.Appendf(nil, "%8d", tid)
	if p.key != "" {
		return wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: p.key, Val: content}}}, content
	}
	content = bytes.Repeat(content, blockBytes/len(content))
	return wire.ObjOp{Kind: wire.ObjWrite, Off: p.off, Data: content}, content
}

func (p *ledgerPiece) readStep() wire.ObjOp {
	switch {
	case p.isName: // only a listing of a MemStore meets a changed key
		return wire.ObjOp{Kind: wire.ObjOmapRange, Max: 2}
	case p.key != "":
		return wire.ObjOp{Kind: wire.ObjOmapGet, Keys: []string{p.key}}
	default:
		return wire.ObjOp{Kind: wire.ObjRead, Off: p.off, Len: blockBytes}
	}
}

// isRead reports whether the result of readStep has the content.
func (p *ledgerPiece) isRead(r wire.ObjResult) bool {
	if p.key == "" {
		return bytes.Equal(r.Data, p.content)
	}
	return len(r.Pairs) == 1 && r.Pairs[0].Key == p.key && bytes.Equal(r.Pairs[0].Val, p.content)
}

func (p *ledgerPiece) rot(s *osd.MemStore) {
	name := p.object
	if p.snap != 0 {
		name = wire.LayerName(p.snap, name)
	}
	for _, pg := range s.PGs() {
		switch {
		case p.isName:
			s.ChangeKey(pg, name, p.key, p.key+"?")
		case p.key != "":
			s.DamageOmap(pg, name, p.key)
		case hasData(s, pg, name, p.off):
			s.DamageAt(pg, name, p.off, blockBytes)
		}
	}
}
