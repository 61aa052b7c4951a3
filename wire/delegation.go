package wire

import (
	"strings"

	"github.com/capstan-fs/capstan/caps"
)

// Asynchronous directory operations; see docs/internals/caps.md.

// MaxDelegatedInos is the most inode numbers that one OpDelegate returns.
const MaxDelegatedInos = 1024

// Limits of inline data: the size of a file, and the entries of a directory whose new files get it.
// The second bounds what the fetch of a dirfrag reads.
const MaxInlineBytes, MaxInlineEntries = 4 << 10, 4096

// Delegation answers OpDelegate. The cap in the reply's Target has Fx.
type Delegation struct {
	_msgpack struct{} `msgpack:",as_array"`
	Layout   Layout   // of new files
	FirstIno Ino      // if Request.Max asked for numbers; they replace the session's earlier ones
	Inos     uint32
	Tickets  []*FileTicket // of each number, for a key with a path
}

// Vacate asks a client that does not use a directory to release its caps there, because another wants
// it delegated. Before an export the directory is 0, and the client releases all that it does not use.
type Vacate struct {
	_msgpack struct{} `msgpack:",as_array"`
	Inos     []Ino    // the directory, and then inodes in it
}

// DormantCaps are those that a client uses on the file GivenIno when it sends an asynchronous lookup;
// see docs/internals/data.md.
const DormantCaps = caps.AllShared | caps.FileRd | caps.FileCache

// TruncateCaps are given up with an asynchronous truncation, also those that a message in transit
// grants. The rank could not wait for a revoke, whose answer would come behind the request.
const TruncateCaps = caps.FileMask &^ caps.FileCache

// ImpliedCap returns the cap that a client has on the inode of its asynchronous create, mkdir, mknod
// or symlink. No message announces it.
func (r *Request) ImpliedCap() Cap {
	c := Cap{ID: uint64(r.GivenIno) | 1<<63, Seq: 1, Pending: caps.AllShared}
	switch {
	case r.Op == OpMkdir:
		c.Pending |= caps.FileExcl
	case r.Op != OpCreate:
	case r.Want.Has(caps.FileWr):
		c.Pending |= caps.FileMask &^ caps.FileLazy
		c.MaxSize = uint64(r.Layout.ObjectSize)
	default:
		c.Pending |= caps.FileRd | caps.FileCache
	}
	return c
}

// ChangesEntries reports whether the operation adds, removes or moves a directory entry.
func (o Op) ChangesEntries() bool { return o >= OpCreate && o <= OpRename }

// IsUserXattr reports whether name is a valid name in the user namespace.
func IsUserXattr(name string) bool {
	rest, ok := strings.CutPrefix(name, "user.")
	return ok && rest != "" && len(name) <= MaxXattrName
}

// SetOwnerAndMode are the fields of a setattr that OwnerAndMode applies.
const SetOwnerAndMode = SetMode | SetUID | SetGID | SetKillSuid | SetKillSgid

// SetTimes are those that set mtime and atime. From Level3 on they may be asynchronous too.
const SetTimes = SetMtime | SetMtimeNow | SetAtime | SetAtimeNow

// OwnerAndMode returns the mode and owner of an inode after a setattr.
func (r *Request) OwnerAndMode(mode, uid, gid uint32) (newMode, newUID, newGID uint32) {
	const typeBits, directory, setuid, setgid, groupExec = 0o170000, 0o040000, 0o4000, 0o2000, 0o010
	if r.Set&SetUID != 0 {
		uid = r.Attr.UID
	}
	if r.Set&SetGID != 0 {
		gid = r.Attr.GID
	}
	if r.Set&SetMode != 0 {
		mode = mode&typeBits | r.Attr.Mode&0o7777
	}
	if mode&typeBits == directory {
		return mode, uid, gid
	}
	killSuid := r.Set&SetKillSuid != 0 || r.Set&(SetUID|SetGID) != 0 && r.Set&SetMode == 0
	if killSuid {
		mode &^= setuid
	}
	if r.Set&SetKillSgid != 0 || killSuid && mode&groupExec != 0 { // else it means mandatory locking
		mode &^= setgid
	}
	return mode, uid, gid
}
