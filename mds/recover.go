package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Size recovery (R1): a client with a write range vanished without flushing. What it wrote
// is in the objects, below its range; the rank asks them. The ifile lock reaches no readable
// row meanwhile (locker.Recovering). The probe carries the barrier, so no write of the
// fenced client can land behind it.

// recoverRange starts the recovery of in when s, fenced, had a range there.
func (r *Rank) recoverRange(in *cache.Inode, s *sessions.Session) {
	if in == nil || in.Dropped() || !in.IsReg() || rangeEnd(in, s) == 0 {
		return
	}
	if rec := in.Caps.Get(s.ID()); rec != nil && rec.MaxSize == 0 {
		return // it had flushed and given w back; the range was only kept for later
	}
	r.probe(in)
}

// recoverUnknown does the same after a restart for ranges of sessions that are no more.
func (r *Rank) recoverUnknown(in *cache.Inode) {
	for _, g := range in.Rec.Ranges {
		if r.sessions.Get(g.Session) == nil {
			r.probe(in)
			return
		}
	}
}

// Loaded looks at an inode that was read from a dirfrag. Its writer may have died together
// with a rank before us, when it was in nobody's cache.
func (r cacheHost) Loaded(in *cache.Inode) {
	r.notePinned(in)
	r.heedPin(in)
	if len(in.Rec.Ranges) > 0 && r.window == 0 && r.env.State >= stateReconnect {
		r.recoverUnknown(in) // earlier ones are looked at when all sessions have spoken
	}
}

// probe asks the objects from the old size up to the largest range which of them exist.
func (r *Rank) probe(in *cache.Inode) {
	fs := in.EnsureFile()
	if fs.Probing {
		fs.ProbeAgain = true // what was looked at may have been written to until this fence
		return
	}
	if in.Purging {
		return
	}
	fs.Probing = true
	r.probing++
	in.Pin()
	var top uint64
	for _, g := range in.Rec.Ranges {
		top = max(top, g.Max)
	}
	seq := in.Rec.TruncSeq
	r.data.ProbeSize(dataFile{in}.Layout(), top, func(size uint64) {
		fs.Probing = false
		r.probing--
		if fs.ProbeAgain {
			fs.ProbeAgain = false
			r.probe(in)
			r.cache.Unpin(in)
			return
		}
		if in.Rec.TruncSeq == seq {
			old := in.Rec.Size
			in.Rec.Size = max(in.Rec.Size, size)
			in.Rec.Sparse = in.Rec.Sparse || size > old // the writer did not say whether it left holes
			r.resized(in, old)
		}
		in.Rec.Mtime = wire.MaxTime(in.Rec.Mtime, r.env.Wall)
		in.Rec.Ranges = slices.DeleteFunc(slices.Clone(in.Rec.Ranges), func(g record.Range) bool {
			return r.sessions.Get(g.Session) == nil
		})
		r.updates.SubmitInode(in)
		r.cache.Unpin(in)
		r.noteStray(in)
		r.engine.Changed(in)
		r.engine.Reissue(in)
		r.recovered()
	})
}
