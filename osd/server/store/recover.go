package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// load reads what the last checkpoint stored: PGs with logs and values, and the blocks that are
// taken. Those come from the summary, or from every object record if it is outdated or to be rebuilt.
func (s *Store) load(rebuild bool) error {
	rec, err := s.meta.get(bktState, []byte("header"))
	if err != nil {
		return err
	}
	if rec != nil {
		if s.header, err = journal.DecodeHeader(rec); err != nil {
			return fmt.Errorf("%s: %w; %s", metaName, err, giveUp)
		}
	}
	if rec, err = s.meta.get(bktState, []byte("omap")); err != nil {
		return err
	} else if len(rec) == 8 {
		s.nextOmap = binary.BigEndian.Uint64(rec)
	}
	if err := s.loadToken(); err != nil {
		return err
	}
	each := func(bucket byte, min int, fn func(p *pgState, k, v []byte) error) error {
		var bad error
		err := s.meta.scan(bucket, nil, func(k, v []byte) bool {
			if len(k) < min {
				bad = fmt.Errorf("%w: %s: key %x in bucket %c; %s", ErrCorrupt, metaName, k, bucket, giveUp)
			} else {
				bad = fn(s.pg(pgOfKey(k)), k[8:], v)
			}
			return bad == nil
		})
		if bad != nil {
			return bad
		}
		return err
	}
	if err := each(bktPG, 8, s.loadHead); err != nil {
		return err
	}
	if err := each(bktMeta, 8, func(p *pgState, k, v []byte) error {
		p.meta[string(k)] = append([]byte{}, v...)
		return nil
	}); err != nil {
		return err
	}
	if err := each(bktLog, 24, func(p *pgState, k, v []byte) error {
		p.log = append(p.log, logRec{osd.LogRec{Version: versionAt(k), Rec: append([]byte{}, v...)}, true})
		return nil
	}); err != nil {
		return err
	}
	if !rebuild {
		if ok, err := s.loadSummary(); ok || err != nil {
			return err
		}
	}
	s.rebuilt = true
	if current, _ := s.summaryIsCurrent(); current { // a bad stamp is rebuilt like the rest
		s.outdated = errors.Is(newAudit(s.meta).finish(), errBalance)
	}
	return each(bktObj, 8, func(p *pgState, k, v []byte) error {
		o := object{pg: p, name: string(k)}
		if err := o.decode(v); err != nil {
			return err
		}
		p.count++
		p.used += int64(o.used)
		for e := range o.extents {
			if err := s.claim(&o, e); err != nil {
				return err
			}
		}
		return nil
	})
}

// claim takes blocks that a record leads to.
func (s *Store) claim(o *object, e extent) error {
	if !s.alloc.valid(e) || s.alloc.anyTaken(e) {
		return fmt.Errorf("%w: pg %v object %q: blocks %d+%d lie outside of %s or belong to another object too; %s",
			ErrCorrupt, o.pg.id, o.name, e.phys, e.n, blockName, giveUp)
	}
	s.alloc.take(e)
	return nil
}

// recover applies the log, makes what it applied durable, and prepares the log for a new
// writer (journal's package comment gives the order and why).
func (s *Store) recover() error {
	// A process that died may have left data in the page cache only.
	if err := s.data.f.Sync(); err != nil {
		return fmt.Errorf("%s: %w", blockName, err)
	}
	end, err := s.readLog(func(_ journal.Pos, pl *plan, err error) error {
		if err == nil {
			err = s.replay(pl)
		}
		s.count.Replayed++
		return err
	})
	if errors.Is(err, journal.ErrHole) {
		return fmt.Errorf("%w: %s: %w; %s", ErrCorrupt, walName, err, giveUp)
	} else if err != nil {
		return err
	}
	off, n := journal.Wipe(end.Pos, s.o.Limits)
	zero := make([]byte, min(n, 1<<20))
	for n > 0 {
		k := min(n, len(zero))
		if err := s.wal.write(off, zero[:k]); err != nil {
			return fmt.Errorf("%s: %w", walName, err)
		}
		off += journal.Pos(k)
		n -= k
	}
	if err := s.wal.f.Sync(); err != nil {
		return fmt.Errorf("%s: %w", walName, err)
	}
	s.appender = walAppender{log: &s.wal, host: s.host}
	if err := s.appender.start(s.o.FS, end.Pos); err != nil {
		return fmt.Errorf("%s: %w", walName, err)
	}
	if s.outdated {
		s.doubtAll()
	}
	c, h, err := s.beginIncarnation(end.Mark)
	if err != nil {
		return err
	}
	s.finish(c, h)
	if s.pairing.mismatched {
		if err := s.markMismatch(); err != nil {
			return err
		}
	}
	s.count.Checkpoints = 0
	return nil
}

// beginIncarnation stores the first checkpoint of a writer that appends at end. It frees no block.
func (s *Store) beginIncarnation(end journal.Mark) (*checkpoint, journal.Header, error) {
	s.pairing.mismatched = s.pairing.mismatched || s.lacksMost(s.pairing.lastWrite)
	s.pairing.lastWrite = nil
	inc := max(end.Inc, s.header.Inc) + 1
	s.w = journal.NewWriter(end, inc, s.o.Limits)
	c := s.freeze()
	if s.alloc.err != nil {
		return nil, journal.Header{}, s.alloc.err
	}
	s.stampSummary(c.batch, uint64(inc))
	c.mark = end
	h := journal.Header{Expire: end, Inc: inc, Start: end.Pos, Durable: end.Pos}
	if err := s.writeFrozen(); err != nil {
		return nil, h, fmt.Errorf("%s: %w", blockName, err)
	}
	if err := s.renewToken(c); err != nil {
		return nil, h, err
	}
	c.batch.set(bktState, []byte("header"), h.Encode())
	if err := s.updateMetaWith(c.batch, func(error) bool { return false }); err != nil {
		return nil, h, fmt.Errorf("%s: %w", metaName, err)
	}
	return c, h, nil
}

// replay applies one transaction of the log.
func (s *Store) replay(pl *plan) error {
	if s.lacksSplitFor(pl.t) {
		return fmt.Errorf("%w: %s has lost the split that made pg %v", ErrCorrupt, metaName, pl.t.PG)
	}
	p := s.pg(pl.t.PG)
	for k := range pl.t.Objs {
		for _, x := range pl.objOps(k) {
			s.pairing.noteWrite(x.refs)
			for _, r := range x.refs {
				if err := s.claim(&object{pg: p, name: pl.t.Objs[k].Name}, extent{r.phys, 1}); err != nil {
					return err
				}
			}
		}
	}
	if err := p.checkLog(pl.t); err != nil {
		return fmt.Errorf("%w: %v", ErrCorrupt, err)
	}
	if err := s.apply(pl); err != nil {
		return err
	}
	must.Holdf(s.reserved <= s.alloc.free, "replay needs %d blocks, %d free", s.reserved, s.alloc.free)
	return nil
}

// lacksSplitFor reports whether t continues a PG that the database is not yet divided for. A split is
// not in the log, so a database that has lost its last commits cannot get it back from there.
func (s *Store) lacksSplitFor(t *osd.Txn) bool {
	if s.o.Owner == "" { // only an OSD begins each PG with its pg_num
		return false
	}
	namesPGNum := func(kv wire.KV) bool {
		_, ok := osd.PGNumIn(kv)
		return ok
	}
	if p := s.pgs[t.PG]; p != nil && !p.empty() || t.RemovePG || slices.ContainsFunc(t.Meta, namesPGNum) {
		return false
	}
	for id, p := range s.pgs {
		for key, val := range p.meta {
			if n, ok := osd.PGNumIn(wire.KV{Key: key, Val: val}); ok && id.Pool == t.PG.Pool && n <= t.PG.Num {
				return true
			}
		}
	}
	return false
}
