package livesim

import (
	"errors"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// In these tests the first lost change is that of cutOff. It is another program's, and may have been a copy.

func (u *user) rmdir(name string) error { return u.inDir("rmdir", name, u.Rmdir) }

func (o outage) fsyncDir(name string) error {
	dir, err := o.away.open(name, syscall.O_RDONLY)
	o.must(err)
	return errors.Join(dir.fsync(), dir.close())
}

func TestReturnWithholdsDeletionsAfterAnybodysLoss(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		o.must(errors.Join(o.away.mkdir("d/sub"), o.away.writeFile("d/sub/f", []byte("old")), o.away.sync()))
		o.cutOff()
		o.must(errors.Join(o.away.remove("d/a"), o.away.remove("d/sub/f"), o.away.rmdir("d/sub")))
		o.must(errors.Join(o.away.writeFile("d/temporary", nil), o.away.remove("d/temporary"), o.away.rename("d/b", "d/moved"),
			o.away.writeFile("d/later", []byte("new"))))
		o.evict()
		o.comeBack("unlink /d/a", "unlink /d/sub/f", "rmdir /d/sub")
		for name, want := range map[string][]byte{"d/a": []byte("old"), "d/sub/f": []byte("old"), "d/temporary": nil,
			"d/moved": []byte("old"), "d/later": []byte("new")} {
			o.peer.expect(name, want)
			o.away.expect(name, want)
		}
		for _, l := range o.away.Losses().Losses {
			if !l.FailsSync {
				o.Errorf("a sync vouches for %+v", l)
			}
		}
		o.expectLost("the directory's fsync", o.fsyncDir("d"))
		o.must(errors.Join(o.fsyncDir("d"), o.away.remove("d/a")))
	})
}

func TestReturnToAFullClusterKeepsTheOriginals(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.must(errors.Join(o.away.writeFile("read", large("read")), o.away.sync()))
		o.delegate("d")
		o.away.setCut(true)
		o.must(errors.Join(o.away.writeFile("d/copy", large("copy")), o.away.remove("d/a")))
		o.peer.expect("d/a", []byte("old")) // and so has the other evicted
		o.full.Store(true)
		time.Sleep(time.Minute)
		o.away.setCut(false)
		time.Sleep(time.Minute)
		o.expectLosses([]string{"data /d/copy", "unlink /d/a"})
		o.full.Store(false)
		o.peer.expect("d/a", []byte("old"))
	})
}

func TestWithheldReplacementOrTruncationLeavesAPrefix(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		o.must(errors.Join(o.away.writeFile("d/f", large("old")), o.away.sync()))
		time.Sleep(50 * time.Millisecond)
		o.cutOff()
		o.must(errors.Join(o.away.writeFile("d/new", []byte("new")), o.away.rename("d/new", "d/a")))
		o.must(errors.Join(o.away.as(2).writeFile("d/other", nil), o.away.as(2).rename("d/other", "d/b"), o.away.as(2).mkdir("d/done")))
		o.must(o.away.as(3).on("d/f", func(k *client.Caller, ino wire.Ino) error {
			_, err := o.away.Setattr(k, ino, client.SetAttr{Set: wire.SetSize})
			return err
		}))
		o.evict()
		o.comeBack("rename /d/new", "rename /d/other", "mkdir /d/done", "setattr /d/f")
		o.peer.expect("d/a", []byte("old"))
		o.peer.expect("d/new", []byte("new"))
		o.peer.expect("d/f", large("old"))
		o.expectLost("a deletion by the program whose marker is lost", o.away.as(2).remove("d/c"))
		o.expectLost("a deletion of the file that was to replace another", o.away.remove("d/new"))
		o.must(o.away.as(4).remove("d/c"))
	})
}

func TestWaitingRemovalsFailAfterAnybodysLoss(t *testing.T) {
	duringOutage(t, func(o outage) {
		for _, name := range []string{"deleted", "emptied", "moved"} {
			o.must(errors.Join(o.peer.writeFile(name, []byte("old")), o.peer.sync()))
		}
		open := o.mustOpen(o.away.as(3), "emptied")
		o.cutOff()
		deleted, emptied, moved := make(chan error, 1), make(chan error, 1), make(chan error, 1)
		go func() { deleted <- o.away.as(2).remove("deleted") }()
		go func() { emptied <- open.setattr(client.SetAttr{Set: wire.SetSize}) }()
		go func() { moved <- o.away.as(4).rename("moved", "free") }()
		o.evict()
		o.comeBack()
		o.expectLost("the deletion", <-deleted)
		o.expectLost("the truncation", <-emptied)
		o.must(<-moved)
		for _, name := range []string{"deleted", "emptied", "free"} {
			o.peer.expect(name, []byte("old"))
		}
		o.must(o.away.as(2).remove("deleted"))
	})
}

// The deletion is durable before the outage, and the copy is only buffered.
func TestCopyIsRestoredAfterALostLockIfItsOriginalIsDeleted(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		locked, copied, later := o.mustOpen(o.away, "lock"), o.mustOpen(o.away, "copy"), o.mustOpen(o.away, "later")
		o.must(locked.flock(wire.LockWrite, false))
		o.must(errors.Join(copied.write([]byte("old"), 0), o.away.remove("d/a"), later.write([]byte("late"), 0), o.away.mkdir("made")))
		time.Sleep(50 * time.Millisecond)
		o.cutOff()
		o.evict()
		o.must(o.mustOpen(o.peer, "lock").flock(wire.LockWrite, false))
		o.comeBack("locks /lock", "data /later")
		o.peer.expect("d/a", nil)
		o.peer.expect("copy", []byte("old"))
		o.peer.expect("later", []byte{})
	})
}

// Only the rank of the contested file evicts the client. The deletion waits in its stream to the other rank.
func TestAnotherRankAppliesNoDeletionOfAnEvictedClient(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.command("fs", "set", "ranks", "2")
		time.Sleep(3 * time.Second)
		o.must(errors.Join(o.away.mkdir("far"), o.away.writeFile("far/f", nil)))
		o.migrate("far", "1")
		time.Sleep(10 * time.Second)
		o.delegate("far/d")
		o.must(o.away.inDir("remove", "far/d/a", func(k *client.Caller, dir wire.Ino, name string) error {
			o.cutOff() // after the lookup of a directory that has no lease
			return o.away.Unlink(k, dir, name)
		}))
		o.evict()
		second := o.holderOf(1)
		informed := slices.DeleteFunc(slices.Clone(daemons), func(name string) bool { return name == second })
		o.net.setSevered(o.away.host, informed, true)
		o.away.setCut(false)
		time.Sleep(3 * time.Second)
		o.net.setSevered(o.away.host, informed, false)
		time.Sleep(30 * time.Second)
		o.peer.expect("far/d/a", []byte("old"))
		o.expectLosses([]string{"data /contested", "unlink /far/d/a"})
	})
}

// As in `{ rm a; gzip >out/a.gz; } <a`, the deletion precedes the copy.
func TestReturnWithholdsADeletionThatPrecedesTheLostCopy(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		lostCopy := o.cutOffFirst()
		o.must(errors.Join(o.away.remove("d/a"), o.away.remove("d/b"), o.away.writeFile("d/b", []byte("new")),
			o.away.writeFile("d/temporary", nil), o.away.remove("d/temporary")))
		lostCopy()
		o.evict()
		o.comeBack("unlink /d/a")
		for name, want := range map[string][]byte{"d/a": []byte("old"), "d/b": []byte("new"), "d/temporary": nil} {
			o.peer.expect(name, want)
		}
	})
}

func TestFsyncAndReplacementCoverAnotherHostsBuffer(t *testing.T) {
	for name, cover := range map[string]func(outage, *file) error{
		"fsync":  func(_ outage, idle *file) error { return idle.fsync() },
		"rename": func(o outage, _ *file) error { return o.peer.rename("new", "read") },
	} {
		t.Run(name, func(t *testing.T) {
			duringOutage(t, func(o outage) {
				idle := o.mustOpen(o.peer, "new")
				time.Sleep(time.Minute)
				o.must(o.away.writeFile("new", large("new")))
				o.must(cover(o, idle))
				o.away.setCut(true)
				got, err := idle.read()
				if err != nil || !slices.Equal(got, large("new")) {
					o.Errorf("without its writer the file has %d bytes: %v", len(got), err)
				}
				o.away.setCut(false)
			})
		})
	}
}

// A worker claims a job by deleting its file. Another host has claimed the same job meanwhile.
func TestAConflictingDeletionStillEndsItsProgramsPrefix(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		contest := o.cutOffFirst()
		o.must(errors.Join(o.away.remove("d/a"), o.away.mkdir("d/result")))
		contest()
		o.evict()
		o.must(o.peer.remove("d/a"))
		o.comeBack("unlink /d/a", "mkdir /d/result")
	})
}

func TestReturnDeletesNothingInADirectoryThatWasMoved(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		o.delegate("e")
		o.away.setCut(true)
		o.must(errors.Join(o.away.remove("d/a"), o.away.remove("e/a")))
		time.Sleep(time.Second)
		o.must(errors.Join(o.peer.rename("d", "saved"), o.peer.sync()))
		o.evict()
		o.away.setCut(false)
		time.Sleep(10 * time.Second)
		o.expectLost("the sync", o.away.sync())
		o.peer.expect("saved/a", []byte("old"))
		o.peer.expect("e/a", nil)
	})
}

func TestReturnKeepsAMovedFileWhoseNameWasUsedAgain(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		o.away.setCut(true)
		o.must(errors.Join(o.away.remove("d/a"), o.away.mkdir("d/a")))
		time.Sleep(time.Second)
		o.must(errors.Join(o.peer.rename("d", "saved"), o.peer.sync()))
		o.evict()
		o.away.setCut(false)
		time.Sleep(10 * time.Second)
		o.peer.expect("saved/a", []byte("old"))
	})
}
