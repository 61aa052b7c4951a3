package mdlog

import (
	"fmt"

	"github.com/capstan-fs/capstan/internal/rankjournal"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/wire"
)

const (
	chunkBytes = 256 << 10 // per read; divides journal.ObjectBytes
	readAhead  = 8         // reads in flight
)

// Applier rebuilds a rank's state from its journal.
type Applier interface {
	// Apply takes the next entry.
	Apply(rec journal.Record) error
	// Finish follows the last entry. Nothing is written before it calls resume.
	Finish(resume func())
	// Opened says that the log is writable. The first entry must start a segment.
	Opened(empty bool)
}

// reader applies the journal as it arrives, so neither memory nor a step grows with its length.
type reader struct {
	to     Applier
	header journal.Header
	cursor rankjournal.Cursor
	pass   *rankjournal.Pass
	chunks map[journal.Pos][]byte // read and still needed; empty where nothing is stored
	first  journal.Pos            // the oldest chunk kept
	have   journal.Pos            // end of the chunks that have arrived without a gap
	asked  journal.Pos            // end of the chunks requested
	absent int                    // bytes just before have in which nothing is stored
}

// Replay applies all entries, wipes what lies past the last one, and writes a header with a new
// incarnation. Only then is the log writable (section 6).
func (l *Log) Replay(to Applier) { l.Resume(to, nil) }

// Resume is Replay for a standby that has followed the segments with these starts. It reads only
// the last of them and what follows.
func (l *Log) Resume(to Applier, followed []journal.Mark) {
	obj, ops := l.location().HeaderRead()
	l.store.Do(0, obj, ops, func(e uint32, res []wire.ObjResult) {
		switch {
		case e == objio.NotFound && l.cfg.Create:
			l.open(to, journal.Header{}, journal.End{})
			return
		case e != 0 || len(res) != 1:
			l.env.Fail(fmt.Errorf("mds: read journal header: errno %d", e))
			return
		}
		h, err := journal.DecodeHeader(res[0].Data)
		if err != nil {
			l.env.Fail(fmt.Errorf("mds: rank %d: %w", l.cfg.Rank, err))
			return
		}
		from := h.Expire
		if n := len(followed); n > 0 {
			if followed[0].Pos != h.Expire.Pos {
				l.env.Fail(fmt.Errorf("mds: the journal begins at %d, and was followed from %d", h.Expire.Pos, followed[0].Pos))
				return
			}
			for _, start := range followed[:n-1] {
				l.ReplayedHead(start)
			}
			from = followed[n-1]
		}
		at := from.Pos / chunkBytes * chunkBytes
		l.reader = &reader{to: to, header: h, chunks: map[journal.Pos][]byte{}, first: at, have: at, asked: at}
		l.reader.cursor = rankjournal.At(from)
		l.reader.pass = l.reader.cursor.Begin(l.reader.read, h, to.Apply).AfterRevival(l.cfg.Revived)
		l.readChunks()
	})
}

func (l *Log) readChunks() {
	for r := l.reader; r.asked < r.have+readAhead*chunkBytes; r.asked += chunkBytes {
		at := r.asked
		obj, ops := l.location().DataRead(at, chunkBytes)
		l.store.Do(0, obj, ops, func(e uint32, res []wire.ObjResult) {
			switch {
			case l.reader == nil: // past the end
			case e == objio.NotFound:
				l.applyChunk(at, nil)
			case e != 0 || len(res) != 1:
				l.env.Fail(fmt.Errorf("mds: read journal at %d: errno %d", at, e))
			default:
				l.applyChunk(at, res[0].Data)
			}
		})
	}
}

// applyChunk continues the replay. It ends after a whole write window in which nothing is stored;
// the reads of that window let the replay catch up with all before it.
func (l *Log) applyChunk(at journal.Pos, data []byte) {
	r := l.reader
	r.chunks[at] = data
	for b, ok := r.chunks[r.have]; ok; b, ok = r.chunks[r.have] {
		r.have += chunkBytes
		r.absent += chunkBytes
		if len(b) > 0 {
			r.absent = 0
		}
	}
	if r.absent > journal.DefaultLimits.Window()+chunkBytes {
		l.reader = nil
		if end, err := r.pass.Finish(); err != nil {
			l.env.Fail(err)
		} else {
			r.to.Finish(func() { l.wipe(end.Pos, func() { l.open(r.to, r.header, end) }) })
		}
		return
	}
	if ahead := journal.Pos(journal.DefaultLimits.Ahead()); r.have > ahead {
		// At most two chunks, so that answers out of order do not add up to one long step.
		if err := r.pass.Until(min(r.have-ahead, r.cursor.Mark().Pos+2*chunkBytes)); err != nil {
			l.env.Fail(err)
			return
		}
		for ; r.first+chunkBytes <= r.cursor.Mark().Pos; r.first += chunkBytes {
			delete(r.chunks, r.first)
		}
	}
	l.readChunks()
}

// read is the replay's journal.ReadFunc.
func (r *reader) read(off journal.Pos, n int) (out []byte, _ error) {
	for len(out) < n {
		c, skip := r.chunks[off/chunkBytes*chunkBytes], int(off%chunkBytes)
		if skip >= len(c) {
			break
		}
		part := c[skip:min(len(c), skip+n-len(out))]
		out = append(out, part...)
		off += journal.Pos(len(part))
	}
	return out, nil
}

func (l *Log) wipe(end journal.Pos, then func()) {
	left := 0
	for _, p := range journal.Pieces(journal.Wipe(end, journal.DefaultLimits)) {
		op := wire.ObjOp{Kind: wire.ObjRemove}
		if p.Off > 0 {
			op = wire.ObjOp{Kind: wire.ObjTruncate, Off: uint64(p.Off)}
		}
		left++
		l.store.Do(0, l.location().DataObject(p.Index), []wire.ObjOp{op}, func(e uint32, _ []wire.ObjResult) {
			if e != 0 && e != objio.NotFound {
				l.env.Fail(fmt.Errorf("mds: wipe journal at %d: errno %d", end, e))
			} else if left--; left == 0 {
				then()
			}
		})
	}
}

// PreviousWriter returns the last incarnation that has opened the journal before this one.
func (l *Log) PreviousWriter() journal.Incarnation { return l.previous }

func (l *Log) open(to Applier, old journal.Header, end journal.End) {
	inc := max(l.cfg.Incarnation, old.Inc+1, end.Inc+1)
	l.previous = max(old.Inc, end.Inc)
	begin := func() {
		l.w = journal.NewWriter(end.Mark, inc, journal.DefaultLimits)
		l.start, l.firstWrite, l.durable = old.Expire.Pos, end.Pos, end.Pos
		l.removeLeftovers(uint64(l.start) / journal.ObjectBytes)
		to.Opened(end.Records == 0)
	}
	// A newer copy of the journal may need the old header, and a revival would not bring that back.
	if _, unconfirmed := l.env.AwaitedOSD(); unconfirmed && old.Inc != 0 {
		l.unstored = &journal.Header{Expire: old.Expire, Inc: inc, Start: end.Pos, Durable: end.Pos}
		begin()
		return
	}
	l.writeHeader(journal.Header{Expire: old.Expire, Inc: inc, Start: end.Pos, Durable: end.Pos}, begin)
}
