package livesim

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

// The copy was closed without an error, so nothing tells the program that it is lost.
func TestProgramThatHasLostACopyDestroysNothingOlder(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		o.must(o.away.mkdir("d/.snap/kept"))
		original, copied := o.mustOpen(o.away, "d/a"), o.mustOpen(o.away, "copy")
		o.cutOff()
		o.must(errors.Join(copied.write([]byte("old"), 0), copied.close()))
		o.evict()
		o.must(o.peer.writeFile("copy", []byte("peer")))
		o.comeBack("data /copy")
		time.Sleep(10 * time.Second)

		o.must(errors.Join(o.away.writeFile("d/new", []byte("1")), o.away.writeFile("d/new", []byte("2")), o.away.mkdir("made")))
		destroyAll := func(check func(string, error)) {
			check("overwrite", original.write([]byte("x"), 0))
			check("zero", o.away.call(func(k *client.Caller) error { return o.away.Fallocate(k, original.File, 0, 2, client.FallocZero) }))
			check("shrink", original.setattr(client.SetAttr{Set: wire.SetSize, Attr: wire.SetAttr{Size: 1}}))
			_, err := o.away.open("d/a", os.O_WRONLY|os.O_TRUNC)
			check("O_TRUNC", err)
			check("rename over", o.away.rename("d/new", "d/a"))
			check("unlink", o.away.remove("d/a"))
			check("snapshot", o.away.inDir("rmdir", "d/.snap/kept", o.away.Rmdir))
		}
		destroyAll(o.expectLost)
		o.must(errors.Join(original.write([]byte("er"), 3), o.away.rename("d/b", "made/b"), o.away.as(2).remove("d/c")))
		o.peer.expect("d/a", []byte("older"))
		o.expectLost("unlink under a new name", o.away.remove("made/b"))
		o.must(errors.Join(o.peer.writeFile("job", []byte("new")), o.away.writeFile("tmp", nil), o.away.rename("tmp", "job"), o.away.remove("job")))

		accept := func(u *user) {
			o.must(u.call(func(k *client.Caller) error {
				_, err := u.Getxattr(k, wire.RootIno, userxattr.Accept)
				return err
			}))
		}
		accept(o.away.as(2))
		o.expectLost("unlink after another program has accepted", o.away.remove("d/a"))
		accept(o.away)
		destroyAll(func(_ string, err error) { o.must(err) })
	})
}

func TestOverwriteAfterARefusedCreateIsTakenBack(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		f := o.mustOpen(o.away, "d/f")
		o.cutOff()
		o.must(errors.Join(f.write([]byte("first"), 0), o.away.rename("d/a", "d/e"), o.away.writeFile("d/taken", nil),
			f.write([]byte("second"), 0)))
		o.evict()
		o.must(o.peer.writeFile("d/taken", []byte("peer")))
		o.comeBack("create /d/taken", "data /d/f")
		o.peer.expect("d/f", []byte("first"))
		o.peer.expect("d/e", []byte("old"))
	})
}

// The deletion is durable before the outage, so a conflict that precedes the copy must not cost that.
func TestCopyIsRestoredIfItsOriginalIsAlreadyDeleted(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		log, copied := o.mustOpen(o.away, "log"), o.mustOpen(o.away, "copy")
		o.must(errors.Join(log.write([]byte("mine"), 0), copied.write([]byte("old"), 0), o.away.remove("d/a")))
		time.Sleep(10 * time.Millisecond)
		o.cutOff()
		o.evict()
		o.must(o.peer.writeFile("log", []byte("peer")))
		o.comeBack("data /log")
		o.peer.expect("d/a", nil)
		o.peer.expect("copy", []byte("old"))
	})
}

func TestTruncationAfterARefusedCreateKeepsEarlierWrites(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		o.cutOff()
		f := o.mustOpen(o.away, "d/f")
		o.must(errors.Join(f.write([]byte("first"), 0), o.away.rename("d/a", "d/e"), o.away.writeFile("d/taken", nil)))
		truncated := make(chan error, 1)
		go func() { truncated <- f.setattr(client.SetAttr{Set: wire.SetSize}) }()
		o.evict()
		o.must(o.peer.writeFile("d/taken", []byte("peer")))
		o.comeBack("create /d/taken")
		o.expectLost("the truncation", <-truncated)
		o.peer.expect("d/f", []byte("first"))
	})
}
