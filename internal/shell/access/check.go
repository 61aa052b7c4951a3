package access

import (
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/dirquota"
	"github.com/capstan-fs/capstan/wire"
)

// maxHostBytes bounds the description of a mount, which ranks keep in every journal segment.
const maxHostBytes = 8 << 10

// denial is why a message is refused.
type denial struct {
	errno  syscall.Errno
	reason string
}

func (p *peer) deny(errno syscall.Errno, format string, args ...any) *denial {
	return &denial{errno, fmt.Sprintf("permission denied: %v key %q ", p.id.Role, p.id.Name) + fmt.Sprintf(format, args...)}
}

// reply is the answer that the sender of m expects.
func (d *denial) reply(tid uint64, m wire.Message) wire.Message {
	switch m.(type) {
	case *wire.MonCommand:
		return &wire.MonCommandReply{Errno: uint32(d.errno), Text: d.reason}
	case *wire.AdminCommand:
		return &wire.AdminReply{Error: d.reason}
	case *wire.OSDOp:
		return &wire.OSDReply{Errno: uint32(d.errno)}
	case *wire.Request:
		return &wire.Reply{Tid: wire.Tid(tid), Errno: uint32(d.errno)}
	}
	return &wire.Refusal{Reason: d.reason}
}

// checkHello keeps a key from posing as a daemon or as a client of another key. Monitors keep
// nothing by a client's instance.
func (p *peer) checkHello() error {
	switch kind := p.instance.Kind; {
	case p.id == nil, p.id.Role == wire.RoleDaemon, kind == wire.KindTool:
	case kind != wire.KindClient:
		return fmt.Errorf("permission denied: %v key %q cannot act as %v", p.id.Role, p.id.Name, p.instance)
	case p.isClient() && p.guard.daemon != wire.KindMon && p.id.Bind(p.instance) != p.instance:
		return fmt.Errorf("permission denied: %v is not an instance of key %q", p.instance, p.id.Name)
	}
	return nil
}

// check returns nil if the peer may send m. Only an open cluster admits peers without a key.
func (p *peer) check(m wire.Message) *denial {
	if p.id == nil {
		return nil
	}
	to := p.guard.daemon
	switch least, listed := leastRole[route{to, m.WireType()}]; {
	case !listed:
		return p.deny(syscall.EACCES, "sent %v, which no %v accepts", m.WireType(), to)
	case p.id.Role < least:
		return p.needs(least, m)
	case !p.isClient():
		return nil
	case to != wire.KindMon && p.instance.Kind != wire.KindClient:
		return p.needs(wire.RoleAdmin, m)
	}
	return p.checkContents(m)
}

func (p *peer) needs(role wire.Role, m wire.Message) *denial {
	what, _, _ := strings.Cut(describe(m), " {") // the JSON of its arguments would only confuse
	what, _, _ = strings.Cut(what, " [")
	return p.deny(syscall.EACCES, "may not send %q: that takes a key with the role %v", what, role)
}

// checkContents looks into the message of a client key.
func (p *peer) checkContents(m wire.Message) *denial {
	switch m := m.(type) {
	case *wire.MonCommand:
		if monQueries[monCommandLine(m)] != wire.RoleClient {
			return p.needs(wire.RoleAdmin, m)
		}
	case *wire.OSDOp:
		return p.checkObjectOp(m)
	case *wire.SpaceRequest:
		if p.id.ReadOnly {
			return p.deny(syscall.EROFS, "is read-only")
		}
	case *wire.SessionOpen:
		return p.checkSession(m.Instance, m.Host)
	case *wire.SessionResume:
		return p.checkSession(m.Instance, m.Host)
	case *wire.Reconnect:
		return p.checkInstance(m.Instance)
	case *wire.Request:
		if (m.Op == wire.OpSetxattr || m.Op == wire.OpRmxattr) && m.InodeFlags == nil && !p.maySet(m.Xname) {
			return p.deny(syscall.EPERM, "may not change the xattr %.64q", m.Xname)
		}
		if m.Op == wire.OpPoolMove && !p.maySet(wire.FileLayoutXattr) {
			return p.deny(syscall.EPERM, "may not move files between pools")
		}
		if !p.maySeeSnapshots(m) {
			return p.deny(syscall.EACCES, "has no ticket for that part of a snapshot")
		}
	}
	return nil
}

// maySet leaves pins, quotas and layouts to the keys that may change the whole tree, and other ceph.*
// xattrs to none.
func (p *peer) maySet(xattr string) bool {
	wholeTree := p.id.Path == "" && !p.id.RootSquash && !p.id.ReadOnly
	switch xattr {
	case "ceph.dir.pin", "ceph.dir.pin.distributed", "ceph.dir.pin.random", "ceph.dir.pin.shared",
		wire.QuotaBytesXattr, wire.QuotaFilesXattr, wire.QuotaAccountingXattr, wire.QuotaGraceXattr, wire.QuotaLimitsXattr,
		dirquota.SoftBytesXattr, dirquota.SoftFilesXattr:
		return wholeTree
	}
	if strings.HasPrefix(xattr, wire.DirLayoutXattr) || strings.HasPrefix(xattr, wire.FileLayoutXattr) {
		return wholeTree
	}
	return !strings.HasPrefix(xattr, "ceph.")
}

func (p *peer) checkSession(named wire.Instance, host string) *denial {
	if len(host) > maxHostBytes {
		return p.deny(syscall.EINVAL, "sent a host name of over %d bytes", maxHostBytes)
	}
	return p.checkInstance(named)
}

// checkInstance matters because a rank blocklists the instance that a session has named.
func (p *peer) checkInstance(named wire.Instance) *denial {
	if named != p.instance {
		return p.deny(syscall.EACCES, "connected as %v and cannot act as %v", p.instance, named)
	}
	return nil
}

func (p *peer) checkObjectOp(m *wire.OSDOp) *denial {
	ino, _, ok := wire.ParseDataObject(m.Object)
	if !ok || !slices.Contains(*p.guard.dataPools.Load(), m.PG.Pool) {
		return p.deny(syscall.EACCES, "may use only file data in the data pool")
	}
	if p.needsTickets() && !p.validTicket(ino, m.Snap, m.Ticket) {
		return p.deny(syscall.EACCES, "is limited to %q and has no ticket for inode %v", p.id.Path, ino)
	}
	if m.Flags&wire.OSDFullTry != 0 {
		return p.deny(syscall.EACCES, "may not use the space reserved for metadata")
	}
	for i := range m.Ops {
		switch kind := m.Ops[i].Kind; kind {
		case wire.ObjRead, wire.ObjStat, wire.ObjExtents, wire.ObjList, wire.ObjAssertVersion, wire.ObjUnreadable:
		case wire.ObjMarkLost: // a clone copies the losses of its origin
			if first := &m.Ops[0]; first.Kind != wire.ObjCreate || !first.Excl {
				return p.deny(syscall.EACCES, "may use the object operation %v only on a new object", kind)
			}
		case wire.ObjWrite, wire.ObjZero, wire.ObjRemove, wire.ObjCreate:
			if p.id.ReadOnly {
				return p.deny(syscall.EROFS, "is read-only")
			}
		default:
			return p.deny(syscall.EACCES, "may not use the object operation %v", kind)
		}
	}
	return nil
}
