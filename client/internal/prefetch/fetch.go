package prefetch

import (
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/prefetchstate"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// reserveListing reports whether list may follow, and then must.
func (w *Walker) reserveListing(dir *inode.Inode) bool {
	s := &dir.AsDir().Walk
	if s.Listing() || !w.calm(dir) || !w.guess(dir, int64(dir.Attr.Size)+dirCost) {
		return false
	}
	s.BeginListing()
	return true
}

// list reads a directory into the cache, with the attributes and caps of its entries.
func (w *Walker) list(o *op.Op, dir *inode.Inode) {
	defer func() {
		dir.Dir.Walk.EndListing()
		dir.Changed.Wake()
	}()
	var cursor dentry.Cursor
	for after := uint64(0); w.calm(dir); {
		cl := w.ask(o, dir, &wire.Request{Op: wire.OpReaddir, Ino: dir.Ino, Cookie: after, Max: dentry.PageRows})
		cl.Release()
		if cl == nil || cl.Req.PartEnd != 0 {
			return
		}
		page := dentry.Page{Rows: cl.Reply.Entries, From: after, End: cl.Reply.End, Age: cl.Age}
		if all, complete := cursor.Add(page, dir.Age()); complete {
			dir.Dir.Names.LearnAll(all)
		}
		if page.End || len(page.Rows) == 0 {
			return
		}
		after = page.Rows[len(page.Rows)-1].Cookie
	}
}

// ask returns nil after a failure. The program meets that again if it needs the answer.
func (w *Walker) ask(o *op.Op, dir *inode.Inode, r *wire.Request) *request.Call {
	r.Flags = wire.ReqPrefetch | w.Flag(dir)
	cl, err := w.requests.Do(o, r)
	if err != nil {
		cl.Release()
		w.inodes.Env.Log.Debug().Err(err).Stringer("ino", r.Ino).Stringer("op", r.Op).Msg("prefetch")
		return nil
	}
	return cl
}

// runAhead goes on with the entries of dir in the background. lacksCaps: its files came without Fr.
func (w *Walker) runAhead(dir *inode.Inode, lacksCaps bool) {
	d, now := dir.Dir, w.inodes.Env.Now()
	if d == nil || d.Walk.Running() || !w.calm(dir) {
		return
	}
	s := &d.Walk
	relist := lacksCaps && s.MayRelist(d.Names.Gen()) && dir.Attr.Size > 1 && w.reserveListing(dir)
	rows := follow(dir)
	files := s.Files.Next() < len(rows) && w.opens.on(now)
	dirs := s.Dirs.Next() < len(rows) && w.listings.on(now)
	if !relist && !files && !dirs {
		return
	}
	s.BeginRun()
	dir.Go("prefetch", func(o *op.Op) {
		defer s.EndRun()
		if relist {
			s.Relist(d.Names.Gen())
			w.list(o, dir)
			rows = follow(dir)
			s.Files.Rewind()
		}
		advance(o, rows, &s.Files, syscall.S_IFREG, func(row *wire.DirEntry) bool { return w.fetchFile(o, row) })
		advance(o, rows, &s.Dirs, syscall.S_IFDIR, func(row *wire.DirEntry) bool { return w.fetchDir(o, dir, row) })
	})
}

// follow returns the cached listing of dir, and starts over if that is a new one.
func follow(dir *inode.Inode) []wire.DirEntry {
	dir.Dir.Walk.Follow(dir.Age())
	return dir.Listing()
}

// advance calls fetch for the rows of one type from a cursor on, until that reports false.
func advance(o *op.Op, rows []wire.DirEntry, at *prefetchstate.Cursor, typ uint32, fetch func(*wire.DirEntry) bool) {
	for mark := o.Mark(); at.Next() < len(rows); at.Advance() {
		row := &rows[at.Next()]
		more := row.Mode&syscall.S_IFMT != typ || fetch(row)
		o.Unlock(mark)
		if !more {
			return
		}
	}
}

// fetchFile reports false if it has to be called again later.
func (w *Walker) fetchFile(o *op.Op, row *wire.DirEntry) bool {
	if !w.opens.on(w.inodes.Env.Now()) {
		return false
	}
	in := w.inodes.Lock(o, row.Ino)
	if in == nil || !in.Prefetched() || in.Guess.Amount() > 0 || !in.Knows(wire.MaskFile) {
		return true
	}
	hasObjects := in.Attr.Size > 0 && !in.Inline.Active() && in.Layout.ObjectSize != 0
	if !hasObjects || in.Attr.Size > min(maxFile, uint64(w.bytes.most)) {
		return true
	}
	if !w.guess(in, int64(extent.Between(0, in.Attr.Size).Space())) {
		return false
	}
	w.data.Prefetch(o, in)
	return true
}

// fetchDir is fetchFile for the listing of a subdirectory.
func (w *Walker) fetchDir(o *op.Op, parent *inode.Inode, row *wire.DirEntry) bool {
	if !w.listings.on(w.inodes.Env.Now()) || !w.calm(parent) {
		return false
	}
	if dir := w.inodes.Lock(o, row.Ino); dir != nil && dir.Cap.ID() != 0 {
		return w.startListing(dir)
	}
	// A listing has no attributes of the directories that the rank has yet to read.
	if !w.rows.take(dirCost) {
		return false
	}
	parent.Go("prefetch", func(o *op.Op) {
		cl := w.ask(o, parent, &wire.Request{Op: wire.OpLookup, Ino: parent.Ino, Name: row.Name})
		defer cl.Release()
		w.rows.settle(dirCost, 0)
		if cl != nil && cl.Target != nil {
			w.startListing(cl.Target)
		}
	})
	return true
}

// startListing reports false if there is no room now. A large directory needs few requests for its size.
func (w *Walker) startListing(dir *inode.Inode) bool {
	if !w.calm(dir) || dir.Listing() != nil || dir.AsDir().Walk.Listing() || dir.Attr.Size+dirCost > uint64(w.rows.least) {
		return true
	}
	if !w.reserveListing(dir) {
		return false
	}
	dir.Go("prefetch", func(o *op.Op) { w.list(o, dir) })
	return true
}
