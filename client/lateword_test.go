package client

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/wire"
)

// A file goes from rank to rank, and what one of them said of it before comes late, over another session: that
// it is with a third one, or what it looked like. What we have of it we have of who owns it now, and what we
// changed goes there.
func TestALateWordDoesNotTakeAFileAway(t *testing.T) {
	late := map[string]func(w *ranksWorld, q *wire.Request){
		"redirect": func(w *ranksWorld, q *wire.Request) { w.tell(1, &wire.Redirect{Tid: q.Tid, Ino: fileF, Rank: 2}) },
		"answer": func(w *ranksWorld, q *wire.Request) {
			st := shown(fileF)
			st.Attr.Mode, st.Cap = 0o100644, &wire.Cap{ID: 77, Seq: 1, Pending: caps.Pin}
			w.tell(1, &wire.Reply{Tid: q.Tid, Target: st})
		},
	}
	for name, say := range late {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newRanksWorld(t)
				w.knows()
				stat := func(b caps.Bits, id uint64) *wire.InodeStat {
					st := shown(fileF)
					st.Attr.Mode, st.Cap = 0o100644, &wire.Cap{ID: id, Seq: 1, Pending: b}
					return st
				}
				w.c.stop()
				w.c.applyStat(1, stat(caps.Pin, 3)).Ref()
				w.c.resume()
				w.run(func(k *Caller) error { _, err := w.c.Getattr(k, fileF); return err })
				q := w.next(1)
				found := w.run(func(k *Caller) error { _, err := w.c.Lookup(k, dirD, "f"); return err })
				w.tell(0, &wire.Reply{Tid: w.next(0).Tid, Target: stat(caps.Pin|caps.AllShared|caps.FileMask, 5)})
				if err := found(); err != nil {
					t.Fatal(err)
				}
				changed := w.run(func(k *Caller) error {
					_, err := w.c.Setattr(k, fileF, SetAttr{Set: wire.SetMtime, Attr: wire.SetAttr{Mtime: wire.Time{Sec: 42}}})
					return err
				})
				if err := changed(); err != nil {
					t.Fatal(err)
				}
				say(w, q)
				time.Sleep(10 * time.Second)
				synctest.Wait()
				w.mu.Lock()
				defer w.mu.Unlock()
				for _, m := range w.heard[0] {
					if u, is := m.(*wire.CapUpdate); is && u.Ino == fileF && u.Set&wire.SetMtime != 0 && u.Attr.Mtime.Sec == 42 && u.CapID == 5 {
						return
					}
				}
				t.Errorf("rank 0 never hears of the change: %v", w.heard[0])
			})
		})
	}
}

// A name of one rank says that a file is another one's, and does not know the newest. The file is open, and its rank keeps it for that when
// it has lost its last name: what we hold of it must not be released, and who is said to have it hears that it is open.
func TestAnOldNameDoesNotCloseAFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRanksWorld(t)
		w.knows()
		st := shown(fileF)
		st.Attr.Mode, st.Cap = 0o100644, &wire.Cap{ID: 5, Seq: 1, Pending: caps.Pin}
		w.c.stop()
		in := w.c.applyStat(1, st)
		in.Ref()
		in.Use.Open(capstate.Opens{Read: 1})
		w.c.resume()
		w.run(func(k *Caller) error { _, err := w.c.Lookup(k, dirD, "f"); return err })
		w.tell(0, &wire.Reply{Tid: w.next(0).Tid, Far: &wire.Far{Ino: fileF, Rank: 2, Type: 0o100000}})
		if q := w.next(2); q.Op != wire.OpOpen || q.Ino != fileF {
			t.Errorf("rank 2 hears %+v", q)
		}
		st.Cap = &wire.Cap{ID: 5, Seq: 2, Pending: caps.Pin}
		w.tell(1, &wire.CapGrant{Op: wire.CapRevoke, Stat: *st})
		time.Sleep(time.Second)
		synctest.Wait()
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, m := range w.heard[1] {
			if u, is := m.(*wire.CapUpdate); is && u.CapID == 5 && u.Seq == 2 && u.Retained == caps.Pin {
				return
			}
		}
		t.Errorf("rank 1 hears %v", w.heard[1])
	})
}

// Pages that a mapping had dirtied came back after w had gone, and the file went to another rank before w was
// there again: that rank is asked for it, and hears when the file was changed.
func TestALateMtimeFollowsItsFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRanksWorld(t)
		st := shown(fileF)
		st.Attr.Mode, st.Cap = 0o100644, &wire.Cap{ID: 5, Seq: 1, Pending: caps.Pin}
		w.c.stop()
		in := w.c.applyStat(0, st)
		in.WroteLate(wire.Time{Sec: 42})
		in.Activate()
		w.c.resume()
		w.tell(0, &wire.CapGrant{Op: wire.CapExport, To: 1, Stat: wire.InodeStat{Ino: fileF, Cap: &wire.Cap{}}})
		q := w.next(1)
		if q.Op != wire.OpOpen || !q.Want.Has(caps.FileWr) {
			t.Fatalf("rank 1 hears %+v", q)
		}
		st.Cap = &wire.Cap{ID: 7, Seq: 1, Pending: caps.Pin | caps.FileWr}
		w.tell(1, &wire.Reply{Tid: q.Tid, Target: st})
		time.Sleep(10 * time.Second)
		synctest.Wait()
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, m := range w.heard[1] {
			if u, is := m.(*wire.CapUpdate); is && u.Set&wire.SetMtime != 0 && u.Attr.Mtime.Sec == 42 {
				return
			}
		}
		t.Errorf("rank 1 never hears of the change: %v", w.heard[1])
	})
}

// A rename into a directory of another rank is answered by the one that was asked. What the other one said of
// that directory before may come behind that, and is not what it is now.
func TestAnOldAnswerIsNotBelievedAfterARename(t *testing.T) {
	const dirE, fileX = dirD + 1, fileF + 1
	dir := func(fs bool, entries uint64) *wire.InodeStat {
		st := shown(dirE)
		st.Attr.Size = entries
		st.Cap = &wire.Cap{ID: 5, Seq: 1, Pending: caps.Pin | caps.AuthShared | caps.LinkShared}
		if fs {
			st.Cap.Pending |= caps.FileShared
		}
		return st
	}
	for _, fs := range []bool{true, false} {
		for _, op := range []wire.Op{wire.OpLookup, wire.OpReaddir, wire.OpGetattr} {
			if !fs && op != wire.OpLookup {
				continue
			}
			synctest.Test(t, func(t *testing.T) {
				w := newRanksWorld(t)
				w.knows()
				w.c.stop()
				e := w.c.applyStat(1, dir(fs, 0))
				e.Ref()
				w.c.resume()
				synctest.Wait()
				ask := func() func() error {
					return w.run(func(k *Caller) error {
						switch op {
						case wire.OpLookup:
							_, err := w.c.Lookup(k, dirE, "x")
							return err
						case wire.OpGetattr:
							_, err := w.c.Getattr(k, dirE)
							return err
						}
						f, _ := w.c.Open(k, dirE, 0, false)
						return w.c.Readdir(k, f, cookieDotDot, func(*DirEntry) bool { return true })
					})
				}
				if op == wire.OpGetattr {
					w.c.stop()
					e.MarkStale(wire.MaskAll)
					w.c.resume()
				}
				end := ask()
				q := w.next(1)
				moved := w.run(func(k *Caller) error { return w.c.Rename(k, dirD, "f", dirE, "x", wire.RenameNoReplace) })
				w.tell(0, &wire.Reply{Tid: w.next(0).Tid})
				if err := moved(); err != nil {
					t.Fatal(err)
				}
				old := &wire.Reply{Tid: q.Tid, End: true}
				switch op {
				case wire.OpLookup:
					old.Errno = uint32(syscall.ENOENT)
					if !fs {
						old.Lease = &wire.Lease{Dir: dirE, Name: "x", Seq: 1}
					}
				case wire.OpGetattr:
					old.Target = dir(fs, 0)
				case wire.OpReaddir:
					old.Dir, old.Complete = dir(fs, 0), true
				}
				w.tell(1, old)
				end()
				w.mu.Lock()
				w.heard[1] = nil
				w.mu.Unlock()
				ask()
				if q := w.next(1); q.Op != op && op != wire.OpGetattr {
					t.Errorf("Fs %v, %v: rank 1 hears %+v", fs, op, q)
				}
			})
		}
	}
}
