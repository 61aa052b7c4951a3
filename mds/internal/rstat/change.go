package rstat

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// NoteChange is called with every primary dentry that an update journals. It counts the inode's
// ctime, xattrs and links, and its edit.
func (s *Tracker) NoteChange(e *update.Entry, dn *cache.Dentry) {
	in, d := dn.Inode(), dn.Dir()
	edited, named := e.Edited == in, !d.Inode().IsSystem()
	switch {
	case dn.IsFrag():
		return
	case in.IsDir():
		s.noteOwnChange(e, in)
	case named:
		if edited {
			s.CountChange(d)
		}
		if delta := s.recount(in); delta != (record.Rstat{}) {
			s.addGrowth(d, in, delta)
		}
	case !in.IsStray():
		s.recount(in)
		if edited && !s.MixedFormats {
			in.Rec.SetEdited(true)
		}
		s.MarkIfStale(in)
	}
	if named && d.Header.RCtime.Before(in.Rec.Ctime) {
		s.add(d, record.Rstat{RCtime: in.Rec.Ctime})
	}
}

// noteOwnChange counts a directory's attributes in its own header. So they fall under its own quota,
// and reach a parent on another rank.
func (s *Tracker) noteOwnChange(e *update.Entry, in *cache.Inode) {
	if !hasHeader(in) || in.IsStray() || in.IsSystem() || subtree.WasFrag(in) {
		return
	}
	delta := s.recount(in)
	if e.Edited == in {
		s.CountChange(in.Dir())
		s.noteRootEdit(in.Ino())
		s.hurryRootEdit(in.Ino())
		delta.RCtime = in.Rec.Ctime
	} else if delta == (record.Rstat{}) {
		return
	}
	s.addGrowth(in.Dir(), in, delta)
	e.AddHeader(in.Dir())
}

func (s *Tracker) recount(in *cache.Inode) record.Rstat {
	if s.MixedFormats {
		return record.Rstat{}
	}
	return in.Rec.Recount()
}

// CountChange counts a change in or below d, whose header the next journal entry must have.
func (s *Tracker) CountChange(d *cache.Dir) {
	s.advance(d)
	s.MarkDirty(d.Whole().Inode())
}

// advance raises RChange. It also moves an RCtime that a fast clock has put into the future, which
// no ctime would move until then.
func (s *Tracker) advance(d *cache.Dir) {
	for ; d != nil; d = d.FragOf() {
		h := &d.Header
		if h.RChange != 0 { // the upgrade was complete before this rank took over
			s.MixedFormats = false
		}
		if !s.MixedFormats {
			h.RChange++
		}
		if now := s.d.Env.Wall; h.RCtime.Sec > now.Sec+1 {
			h.RCtime = wire.NextCtime(h.RCtime, now)
		}
	}
}

// replace makes d count other statistics for a subdirectory.
func (s *Tracker) replace(d *cache.Dir, old, current record.Rstat) {
	if old.RChange != current.RChange {
		s.MixedFormats = false
		s.advance(d)
	}
	d.ReplaceRstat(old, current)
}
