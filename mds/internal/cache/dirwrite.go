package cache

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/inonum"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Limits of one piece of a flush. Encoding a piece takes about 0.3 ms, in which the rank
// serves nobody.
const (
	MaxFlushPiece  = 128       // dentries
	flushBytes     = 512 << 10 // of their records
	piecesInFlight = 4         // of one dirfrag
)

// SetFlushPiece sets how many dentries are written at once, within 2 and MaxFlushPiece.
func (c *Cache) SetFlushPiece(dentries int) { c.pieceLen = min(max(dentries, 2), MaxFlushPiece) }

// dirWrite is a flush in progress. It writes the names that were dirty when it began, each as it is
// when its piece is sent. So the object may get newer dentries than its header counts, as after an
// interrupted flush; the dirfrag is then dirty again, and the journal keeps those changes.
type dirWrite struct {
	cache    *Cache
	dir      *Dir
	header   []byte    // as of the beginning; nil once it is sent
	rest     []*Dentry // not sent yet; only their names count
	written  []dentryVersion
	purged   []inonum.Entry // sent with the last piece
	inFlight int            // pieces
	errno    uint32
}

type dentryVersion struct {
	dn              *Dentry
	version, cookie uint64
}

// sendPiece writes the next dentries and their index entries. Writes to one object keep their order.
func (w *dirWrite) sendPiece() {
	c, d := w.cache, w.dir
	ops, entries := w.takePiece()
	switch {
	case len(w.rest) == 0:
		ops, w.header = record.StoreHeader(ops, w.header), nil
		w.purged = c.takePurged(d)
		entries = append(entries, w.purged...)
	case !d.headerStored: // an object without a header is damaged, so it gets one that claims no change
		first := d.Header
		first.Version = 0
		ops = record.StoreHeader(ops, first.Append(nil))
	}
	if d.needsObject() { // making a lost object anew would hide the loss of the names that are not cached
		ops = slices.Insert(ops, 0, wire.ObjOp{Kind: wire.ObjStat})
	}
	d.headerStored = true
	w.inFlight++
	left := 1
	done := func(errno uint32, _ []wire.ObjResult) {
		w.errno = max(w.errno, errno)
		if left--; left == 0 {
			w.pieceDone()
		}
	}
	left += c.index.Update(d.last, entries, done)
	c.store.Do(d.last, c.dirObject(d.in.Ino()), ops, done)
}

// takePiece encodes the next dentries. It returns no operation only if none is left.
func (w *dirWrite) takePiece() (ops []wire.ObjOp, entries []inonum.Entry) {
	var set []wire.KV
	var remove []string
	d, size, most := w.dir, 0, cmp.Or(w.cache.pieceLen, MaxFlushPiece)
	for ; len(w.rest) > 0 && len(set)+len(remove) < most && size <= flushBytes; w.rest = w.rest[1:] {
		w.cache.env.Work(1)
		dn := d.names[w.rest[0].name] // a split may have left a null dentry in its place
		if dn == nil || !dn.dirty {
			continue
		}
		w.written = append(w.written, dentryVersion{dn, dn.version, dn.cookie})
		if storing := w.cache.Snapshots.StoringLinked; storing != nil && d.in.Ino().IsLinksDir() {
			storing(dn)
		}
		kv := wire.KV{Key: dn.name + record.KeySuffix}
		if dn.IsNull() {
			remove = append(remove, kv.Key)
		} else {
			kv.Val = dn.Encode()
			set = append(set, kv)
		}
		size += len(kv.Key) + len(kv.Val)
		if dn.kind == record.Primary && !dn.indexed && dn.ino >= wire.FirstFreeIno {
			dn.indexed = true
			entries = append(entries, inonum.Entry{Ino: dn.ino, Location: record.EncodeLocation(d.in.Ino(), dn.name)})
		}
	}
	if len(set) > 0 {
		slices.SortFunc(set, func(a, b wire.KV) int { return cmp.Compare(a.Key, b.Key) })
		ops = append(ops, wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: set})
	}
	if len(remove) > 0 { // an OSD refuses to remove keys of an object that was never written
		ops = append(ops, wire.ObjOp{Kind: wire.ObjCreate}, wire.ObjOp{Kind: wire.ObjOmapRemove, Keys: remove})
	}
	return ops, entries
}

// pieceDone sends up to two more pieces, so that the number in flight grows to its limit.
func (w *dirWrite) pieceDone() {
	w.inFlight--
	for sent := 0; sent < 2 && w.header != nil && w.errno == 0 && w.inFlight < piecesInFlight; sent++ {
		w.sendPiece()
	}
	if w.inFlight == 0 {
		w.keepPurged()
		w.cache.flushed(w.dir, w.written, w.errno)
	} else {
		w.cache.log.Expire() // other dirfrags may be waiting to begin
	}
}

// keepPurged leaves the index changes of a failed flush to the next one.
func (w *dirWrite) keepPurged() {
	if w.errno == 0 {
		return
	}
	for _, e := range w.purged {
		w.dir.NotePurged(e.Ino, e.Location != nil)
	}
}

// takePurged returns the index changes for what was purged from a stray directory.
func (c *Cache) takePurged(d *Dir) (entries []inonum.Entry) {
	for _, ino := range d.tombstones {
		entries = append(entries, inonum.Entry{Ino: ino, Location: record.EncodeLocation(d.in.Ino(), StrayName(ino))})
		c.index.RemoveAfter(ino, c.log.End())
	}
	for _, ino := range d.purged {
		entries = append(entries, inonum.Entry{Ino: ino})
	}
	d.tombstones, d.purged = nil, nil
	return entries
}
