package capability

import (
	"strings"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// A request gives up the caps that the rank would revoke from its own sender, which saves a round trip.
// Withdraw does what the revoke would do, and may unlock. Cede and the request must then follow without
// a gap. If anything comes between, the bits are not given up, and the rank asks for them as usual.

// Conflict is caps that stand in the way of a request.
type Conflict struct {
	In   *inode.Inode
	Bits caps.Bits
	// LastLink says that the request removes the last name. The kernel then lowers the link count itself.
	LastLink bool
}

// AttrBits returns the bits that a setattr or a change of an xattr takes.
func AttrBits(r *wire.Request) (bits caps.Bits) {
	const (
		auth = wire.SetMode | wire.SetUID | wire.SetGID | wire.SetKillSuid | wire.SetKillSgid | wire.SetBtime
		file = wire.SetSize | wire.SetTimes | wire.SetSparse
	)
	changesXattr := (r.Op == wire.OpSetxattr || r.Op == wire.OpRmxattr) && !strings.HasPrefix(r.Xname, "ceph.")
	if r.Set&auth != 0 || changesXattr && xattr.IsACL(r.Xname) {
		bits |= caps.AuthShared
	}
	if r.Set&wire.SetMode != 0 || changesXattr {
		bits |= caps.XattrShared
	}
	if r.Set&file != 0 {
		bits |= caps.FileMask &^ caps.FileCache
	}
	return bits
}

// free returns the bits that may be given up to a rank. It leaves out those on which reads, writes, buffered
// data or a directory's names depend.
func (c Conflict) free(to *session.Session) caps.Bits {
	in, bits := c.In, c.Bits&c.In.Cap.Implemented()
	switch {
	case in.Cap.ID() == 0 || in.Cap.Revoking() || in.Borrowed() || in.Delegated() || in.At != to || !to.IsOpen():
		return 0
	case !in.IsFile():
		return bits &^ caps.FileMask
	case in.Use.Reads()+in.Use.Writes() > 0 || in.Buffer != nil || in.Mapping != nil:
		return bits &^ (caps.FileRd | capstate.WriteBits)
	}
	return bits
}

func (m *Manager) kernelRelies(c Conflict, bits caps.Bits) bool {
	return !c.LastLink && m.Kernel.Revoking(c.In, bits, false)
}

// Withdraw ends all trust in the bits, the kernel's too, before a request to a rank.
func (m *Manager) Withdraw(o *op.Op, c Conflict, to *session.Session) {
	bits := c.free(to)
	if bits == 0 {
		return
	}
	m.Distrust(c.In, bits)
	c.In.Cap.Withhold(bits)
	if m.kernelRelies(c, bits) {
		m.Kernel.Invalidate(o, c.In, bits, false)
	}
}

// Cede drops those of the bits that are still withdrawn, and reports whether there were any. The caller
// sends NewUpdate with its request.
func (m *Manager) Cede(c Conflict, to *session.Session) bool {
	bits := c.free(to) &^ c.In.Cap.Issued()
	if bits == 0 || m.kernelRelies(c, bits) {
		return false
	}
	m.Distrust(c.In, bits) // a reply may have refreshed attributes meanwhile
	if bits&capstate.WriteBits != 0 {
		m.GiveUp(c.In, bits)
	} else {
		c.In.Cap.Drop(bits)
	}
	c.In.PublishFs()
	return true
}

// LinksMayChange follows the loss of Ls if no reply will say whether the inode is deleted.
func (m *Manager) LinksMayChange(in *inode.Inode) {
	if in.Referenced() || in.IsRoot() {
		in.DoubtLinks()
	} else {
		m.Cache.LinksChanged(in)
	}
}
