package takeover

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// A mount with the option restart keeps its buffered data and unflushed attributes in its state. After a crash,
// the ranks leave the caps of those files in place, so no other host has seen or changed them in between. The
// successor buffers the changes again, and they leave as if there had been no crash.

// unflushedFile is what the predecessor has left of one file.
type unflushedFile struct {
	in      *inode.Inode
	attrs   *mountstate.Unflushed
	data    *mountstate.FileBuffer // may be nil
	writers []author.Author

	// These are set by settleUnflushed.
	handedOver bool             // a rank has all changes, by the inherited flushes
	rank       *session.Session // that has kept the caps for the changes; nil: none has
	grant      *wire.InodeStat  // of that rank
}

// survives reports whether the file loses nothing. f may be nil.
func (f *unflushedFile) survives() bool { return f != nil && (f.handedOver || f.rank != nil) }

// needsCaps reports whether the file may have changes that are in no flush.
func (f *unflushedFile) needsCaps() bool { return f.attrs.Unsent || !f.data.Empty() }

// findUnflushed follows restoreInodes. It removes what a write has left that was not accepted yet.
func (r *Resumption) findUnflushed() {
	r.unflushed = map[wire.Ino]*unflushedFile{}
	for _, attrs := range r.state.Unflushed.All() {
		if in := r.Inodes.Get(attrs.Ino); in != nil && in.Saved != nil && in.Saved.Unsynced {
			in.InheritUnflushed(attrs)
			r.unflushed[in.Ino] = &unflushedFile{in: in, attrs: attrs}
		} else {
			r.state.Unflushed.Remove(attrs)
		}
	}
	for ino, data := range r.state.Buffers.Inherited() {
		if f := r.unflushed[ino]; f != nil {
			data.Truncate(f.in.Attr.Size)
			f.data = data
		} else {
			data.Close()
		}
	}
	for _, w := range r.state.Writers.All() {
		if f := r.unflushed[w.Ino]; f != nil {
			f.writers = append(f.writers, author.Author(w.By))
		}
	}
}

// askForCaps adds the files with such changes to a request. An older rank keeps only the caps of mapped files.
func (r *Resumption) askForCaps(s *session.Session, m *wire.SessionResume) {
	list := &m.Unflushed
	if !s.Speaks(wire.Level7) {
		m.Mapped = append([]wire.Ino(nil), m.Mapped...)
		list = &m.Mapped
	}
	for ino, f := range r.unflushed {
		if f.needsCaps() {
			*list = append(*list, ino)
		}
	}
}

// settleUnflushed decides which files survive, once all ranks have resumed the session.
func (r *Resumption) settleUnflushed() {
	for _, f := range r.unflushed {
		f.handedOver = !f.needsCaps()
	}
	applied := r.applied()
	for _, m := range r.inherited {
		flush, isFlush := m.Body.(*wire.CapUpdate)
		switch {
		case !isFlush || r.unflushed[flush.Ino] == nil:
		case !applied[requestID{m.Rank, m.Tid}]:
			r.unflushed[flush.Ino].data.Close()
			delete(r.unflushed, flush.Ino)
		case r.unflushed[flush.Ino].isIn(flush):
			r.unflushed[flush.Ino].handedOver = true
		}
	}
	for _, s := range r.Sessions.All() {
		for _, grant := range r.keptBy(s) {
			if f := r.unflushed[grant.Ino]; f != nil && !f.handedOver && f.fits(grant) {
				f.rank, f.grant = s, grant
			}
		}
	}
}

// isIn reports whether a flush has the latest changes. The process may have died before it could note that.
func (f *unflushedFile) isIn(flush *wire.CapUpdate) bool {
	sameAttrs := flush.Attr.Size == f.in.Attr.Size && flush.Attr.Mtime == f.attrs.Mtime &&
		flush.Attr.Ctime == f.attrs.Ctime && flush.TimeSeq == f.attrs.TimeSeq
	return sameAttrs && (f.data.Empty() || len(flush.Inline) > 0)
}

// fits reports whether the changes may be made under the caps that a rank has kept.
func (f *unflushedFile) fits(grant *wire.InodeStat) bool {
	needed := caps.FileWr | caps.FileBuffer
	if f.data.Empty() {
		needed |= caps.FileExcl
	}
	return grant.Cap.Pending&needed != 0 && !grant.Cap.Inline && grant.TruncSeq == f.in.TruncSeq
}

// keptBy returns the first grant for each file whose caps a rank has kept. It shows all that is issued.
func (r *Resumption) keptBy(s *session.Session) (grants []*wire.InodeStat) {
	rank := r.of(s)
	if !rank.known() {
		return nil
	}
	due := map[wire.Ino]bool{}
	for _, ino := range rank.reply.Kept {
		due[ino] = true
	}
	for _, m := range rank.held {
		if grant, isGrant := m.(*wire.CapGrant); isGrant && due[grant.Stat.Ino] && grant.Stat.Cap != nil {
			delete(due, grant.Stat.Ino)
			grants = append(grants, &grant.Stat)
		}
	}
	return grants
}

// restoreUnflushed buffers the changes again, and returns their files. It precedes the ranks' messages, which
// may revoke the caps. No data leaves yet, since the caps bring the barrier behind which it has to be written.
func (r *Resumption) restoreUnflushed() (restored []*inode.Inode) {
	for _, f := range r.unflushed {
		if f.rank == nil {
			f.data.Close()
			continue
		}
		r.Caps.MoveTo(f.in, f.rank)
		f.in.InheritLayout(f.grant)
		r.Files.InheritBuffer(f.in, f.data, f.grant.Cap.Pending)
		f.in.RestoreUnflushed(f.writers)
		restored = append(restored, f.in)
	}
	r.unflushed = nil
	return restored
}
