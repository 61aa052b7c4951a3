package request

import (
	"cmp"
	"errors"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// Refresh makes groups of attributes current, from the cache if it may.
func (s *Sender) Refresh(o *op.Op, in *inode.Inode, mask wire.AttrMask) error {
	if in.Knows(mask) {
		return nil
	}
	return s.Fetch(o, in, mask)
}

// Fetch asks the rank until groups of attributes have been current at some time since the call began.
func (s *Sender) Fetch(o *op.Op, in *inode.Inode, mask wire.AttrMask) error {
	return s.FetchFor(o, in, mask, false)
}

// FetchFor is Fetch. With statOnly, another host's writes need not have reached the OSDs.
//
// A group may be missing from the reply. Either a grant has made this client its only user meanwhile,
// and the cached value is true, or its lock has moved on, and the request is repeated.
func (s *Sender) FetchFor(o *op.Op, in *inode.Inode, mask wire.AttrMask, statOnly bool) error {
	statOnly = statOnly && (s.PagesWait || in.Use.Opens().Read == 0)
	for try := 0; ; try++ {
		m, err := s.Ask(o, &wire.Request{Op: wire.OpGetattr, Ino: in.Ino, Mask: mask, StatOnly: statOnly})
		if err != nil {
			return err
		}
		missing := mask & inode.StatMask // xattrs are asked for only to get their cap
		if m.Target != nil {
			missing &^= m.Target.Valid
		}
		switch c := &in.Cap; {
		case missing == 0 || in.Knows(missing):
			return nil
		case missing == wire.MaskFile && c.Revoking() && in.Usable() && c.Implemented()&(caps.FileExcl|caps.FileShared) != 0:
			return nil // the cap is not given up yet, so nobody else has changed them
		case try == 200:
			s.Env.Log.Error().Stringer("ino", in.Ino).Uint8("groups", uint8(missing)).Stringer("caps", c.Issued()).
				Msg("the rank does not show attributes that it was asked for")
			return syscall.EIO
		}
		o.Unlocked(func() { time.Sleep(time.Duration(min(try, 50)) * 200 * time.Microsecond) })
	}
}

// Xattrs returns all xattrs of in, from the cache under Xs.
func (s *Sender) Xattrs(o *op.Op, in *inode.Inode) ([]wire.KV, error) {
	if in.Knows(wire.MaskXattr) {
		return in.Xattrs, nil
	}
	m, err := s.Ask(o, &wire.Request{Op: wire.OpGetxattrs, Ino: in.Ino, Mask: wire.MaskXattr})
	if err != nil || m.Target == nil {
		return nil, cmp.Or(err, error(syscall.EIO))
	}
	return m.Target.Xattrs, nil
}

// Resolve returns the inode of a name, locked and referenced, or nil. ask bypasses the cache.
func (s *Sender) Resolve(o *op.Op, dir *inode.Inode, name string, ask bool) (*inode.Inode, error) {
	in, ino, known := s.Inodes.LockEntry(o, dir, name)
	if ask || !known || ino != 0 && in == nil {
		cl, err := s.Do(o, &wire.Request{Op: wire.OpLookup, Ino: dir.Ino, Name: name})
		defer cl.Release()
		if err != nil && !errors.Is(err, syscall.ENOENT) {
			return nil, err
		}
		in = cl.Target
	}
	if in != nil {
		in.Ref()
	}
	return in, nil
}

// Statfs returns the size of the whole file system.
func (s *Sender) Statfs(o *op.Op) (wire.Statfs, error) {
	m, err := s.Ask(o, &wire.Request{Op: wire.OpStatfs, Ino: wire.RootIno})
	if err != nil || m.Statfs == nil {
		return wire.Statfs{}, cmp.Or(err, error(syscall.EIO))
	}
	return *m.Statfs, nil
}
