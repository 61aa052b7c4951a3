package client

import (
	"testing"

	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/invariant"
	"github.com/capstan-fs/capstan/wire"
)

func TestMain(m *testing.M) {
	lock.Check()
	invariant.Enable()
	m.Run()
}

// stopped is the operation of a test between stop and resume. Tests do not run in parallel.
var stopped *op.Op

// stop lets a test use the components directly, until resume.
func (c *Client) stop()   { stopped = c.env.BeginExclusive(nil) }
func (c *Client) resume() { stopped.End() }

// applyStat takes an inode as if a rank's reply had shown it.
func (c *Client) applyStat(rank wire.Rank, st *wire.InodeStat) *inode.Inode {
	in := c.inodes.Ensure(st.Ino)
	c.caps.ApplyStat(c.sessions.With(rank), in, st)
	return in
}

// openFile opens an inode without a request.
func (c *Client) openFile(in *inode.Inode, read, write, appends bool) *File {
	return fileOf(c.files.NewHandle(in, fileio.Mode{Read: read, Write: write, Append: appends}))
}

// mayName says what covers a name.
func (c *Client) mayName(dir *inode.Inode, name string) (wire.Ino, Right) {
	switch ino, known := dir.Entry(name); {
	case !known:
		return 0, NoRight
	case dir.HasFs() && dir.Dir.Names.UnderFs(name):
		return ino, ByFs
	default:
		return ino, ByLease
	}
}
