package recovery

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// applier implements mdlog.Applier.
type applier struct{ *Recovery }

func (r applier) Apply(rec journal.Record) error {
	e, err := r.Decode(rec.Data)
	if err != nil {
		return err
	}
	if err := r.apply(&e, rec); err != nil {
		return fmt.Errorf("mds: journal entry at %d: %w", rec.Pos, err)
	}
	return nil
}

// apply brings the rank to its state after the entry (ES5).
func (r *Recovery) apply(e *record.Entry, rec journal.Record) error {
	if t := e.Tables; t != nil {
		r.Log.ReplayedHead(journal.Mark{Pos: rec.Pos, Seq: rec.Seq, Inc: rec.Inc})
		r.Inos.Replay(t.InoEnd, t.InoMax)
		if !r.restored { // later heads repeat what the entries have said
			r.restored = true
			r.Sessions.Replay(t.Sessions, nil)
			if err := r.Host.Restore(t); err != nil {
				return err
			}
		}
	}
	r.Sessions.Replay(e.Opened, e.Closed)
	if err := r.Sessions.Absences.Replay(e); err != nil {
		return err
	}
	if err := r.Sessions.Marks.Replay(e, rec.Inc); err != nil {
		return err
	}
	if r.ReplayAudit != nil {
		if err := r.ReplayAudit(e); err != nil {
			return err
		}
	}
	r.Inos.Replay(e.InoEnd, 0)
	if s := r.Sessions.Get(e.Session); s != nil && e.Tid != 0 {
		s.Done.Acknowledge(e.Oldest)
		s.Complete(e.Tid, e.Ino)
	}
	if rec.End > r.Applied {
		if err := r.Cache.Replay(e, rec.Pos, rec.End); err != nil {
			return err
		}
	}
	if len(e.Moves)+len(e.Parts) == 0 {
		return nil
	}
	return r.Host.Restore(&record.Tables{Moves: e.Moves, Parts: e.Parts})
}

// Finish notes the replayed purges, whose index entries go with the next flush of a stray directory.
func (r applier) Finish(resume func()) {
	for i := range wire.SystemShards {
		in := r.Cache.Inode(wire.StrayDir(r.Env.Rank, i))
		if in == nil || in.Dir() == nil {
			continue
		}
		for _, dn := range in.Dir().Sorted() {
			ino, err := strconv.ParseUint(dn.Name(), 16, 64)
			if dn.IsNull() && err == nil && r.Cache.Inode(wire.Ino(ino)) == nil {
				in.Dir().NotePurged(wire.Ino(ino), r.Env.HadOthers()) // it may have been a directory
			}
		}
	}
	r.Cache.BeginRecovery()
	r.Caps.Sizes.Replayed()
	r.Host.Replayed()
	r.Cache.FinishReplay(resume)
}

func (r applier) Opened(empty bool) {
	if len(r.Followed) > 0 {
		r.Cache.MarkComplete()
	}
	r.Sessions.Marks.Adopt(r.Log.PreviousWriter())
	r.Host.OpenJournal()
	if r.FlushOnly {
		r.Host.FinishTruncations(func() {
			r.Inos.Replay(min(r.InoFloor, r.Inos.Limit()), 0)
			r.Host.Stop()
		})
	} else if base := r.Cache.DirOf(r.Cache.Base()); empty && !base.Complete() {
		r.createSystemDirs()
	} else {
		r.Cache.WhenComplete(base, r.loadStrays)
	}
}

// createSystemDirs makes a new rank's stray and links directories, and the root, in one entry.
func (r *Recovery) createSystemDirs() {
	base, e, now := r.Cache.ImportDir(r.Cache.Base(), record.Header{}), r.Updates.Begin(), r.Env.Wall
	names, inos := record.SystemDirs(r.Env.Rank)
	for i, name := range names {
		mode := uint32(0o700)
		if name == record.RootName {
			mode = 0o755
		}
		in := r.Cache.Add(record.Inode{Ino: inos[i], Mode: record.ModeDir | mode, Nlink: 1, Change: 1,
			Atime: now, Mtime: now, Ctime: now, Btime: now})
		dn := r.Cache.Dentry(base, name)
		r.Cache.Bind(dn, record.Primary, in)
		base.Header.Entries++
		base.Header.Subdirs++
		r.Cache.CreateDir(in)
		e.AddDentry(dn)
		e.AddHeader(in.Dir())
	}
	pos := r.Updates.Submit(e)
	r.Inos.Refill()
	r.Log.WhenDurable(pos, r.resolve)
}

// loadStrays reads the stray directories. Their inodes must be purged, unless a client reclaims them.
// Of the links directories, an update needs only the header.
func (r *Recovery) loadStrays() {
	loaded := waits.Countdown(2*wire.SystemShards, func() {
		r.Inos.Refill()
		r.resolve()
	})
	for i := range wire.SystemShards {
		strays := r.Cache.StrayDir(wire.Ino(i))
		read := r.Env.Damage.OrWhen(func() bool { return strays.HasHeader() && strays.FailsToList() }, loaded)
		r.Cache.WhenComplete(strays, func() {
			if r.Env.Active() { // it has been repaired since
				r.considerStrays(strays)
			}
			read()
		})
		r.Cache.WhenFragsKnown(r.Cache.LinksDir(wire.Ino(i)), loaded)
	}
}

func (r *Recovery) resolve() {
	if r.Env.Rank == 0 && r.Cache.Inode(wire.RootIno) == nil {
		r.Env.Fail(errors.New("mds: the base directory has no root"))
		return
	}
	for i := range wire.SystemShards {
		r.considerStrays(r.Cache.StrayDir(wire.Ino(i)))
	}
	r.Host.FinishTruncations(func() { r.Host.Resolve(r.startReconnect) })
}

func (r *Recovery) considerStrays(d *cache.Dir) {
	for dn := range d.Ascend {
		if dn.Inode() != nil {
			r.Stray(dn.Inode())
		}
	}
}
