package livesim

import (
	"errors"
	"os"
	"testing"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

var longAgo = wire.Time{Sec: 7}

// copyPreserving does what cp -p does, but leaves the file open.
func (u *user) copyPreserving(name string) *file {
	u.c.Helper()
	f, err := u.open(name, os.O_RDWR|os.O_CREATE)
	u.c.must(err)
	u.c.must(f.write(large("old"), 0))
	u.c.must(call(func(k *client.Caller) error {
		_, err := u.Setattr(k, f.Ino(), client.SetAttr{Set: wire.SetMtime, Attr: wire.SetAttr{Mtime: longAgo}})
		return err
	}))
	return f
}

func (u *user) describe(name string) (d client.Description) {
	u.c.Helper()
	u.c.must(call(func(k *client.Caller) error {
		ino, err := u.resolve(k, name)
		if err == nil {
			d, err = u.Describe(k, ino)
		}
		return err
	}))
	return d
}

// rsync and capstan copy skip a file whose size and mtime are unchanged.
func TestOverwriteOfADeadClientMovesAnMtimeThatWasSet(t *testing.T) {
	simulate(t, func(c *cluster) {
		writer, peer := c.mount(), c.mount()
		f := writer.copyPreserving("f")
		c.must(f.fsync())
		c.must(f.write(large("new"), 0))
		c.must(call(func(k *client.Caller) error { return writer.Fdatasync(k, f.File) }))
		writer.kill()
		peer.expect("f", large("new"))
		if mtime := peer.describe("f").Mtime; mtime == longAgo {
			t.Errorf("the data has changed, and the mtime is still %v", mtime)
		}
	})
}

// The S3 gateway's ETags rest on this.
func TestOnlyAFinishedFileKeepsItsTimeSeqWhenItsWriterDies(t *testing.T) {
	for _, rankDies := range []bool{false, true} {
		simulate(t, func(c *cluster) {
			writer, peer := c.mount(), c.mount()
			open, finished := writer.copyPreserving("open"), writer.copyPreserving("finished")
			was := map[string]uint32{"open": writer.describe("open").TimeSeq, "finished": writer.describe("finished").TimeSeq}
			c.must(errors.Join(open.fsync(), call(func(k *client.Caller) error { return writer.FinishWriting(k, finished.File) })))
			writer.kill()
			if rankDies {
				c.kill(c.activeMDS())
			}
			for name, timeSeq := range was {
				peer.expect(name, large("old"))
				if d := peer.describe(name); d.Mtime != longAgo || (d.TimeSeq == timeSeq) != (name == "finished") {
					t.Errorf("rank died: %v; %s had TimeSeq %d, and has %d with mtime %v", rankDies, name, timeSeq, d.TimeSeq, d.Mtime)
				}
			}
		})
	}
}
