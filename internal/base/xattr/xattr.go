// Package xattr says what requests make of an inode's xattrs, and of the mode that its ACL mirrors.
// A rank applies these rules, and a client with a delegation predicts by them.
//
// A list is sorted by name and never changed in place, because queued messages may still show it.
package xattr

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// Linux's numbers.
const (
	modeType, modeDir, modeFile, modeLink, modeSetgid = 0o170000, 0o040000, 0o100000, 0o120000, 0o2000

	flagCreate, flagReplace = 1, 2

	ePerm, eAcces, eExist, eInval, eNoSpc, eRange, eNoData, eOpNotSupp = 1, 13, 17, 22, 28, 34, 61, 95
)

func find(list []wire.KV, name string) (int, bool) {
	return slices.BinarySearchFunc(list, name, func(kv wire.KV, name string) int { return strings.Compare(kv.Key, name) })
}

// Get returns the value of an xattr.
func Get(list []wire.KV, name string) (val []byte, exists bool) {
	if i, exists := find(list, name); exists {
		return list[i].Val, true
	}
	return nil, false
}

// Set returns a list in which name has the value val.
func Set(list []wire.KV, name string, val []byte) []wire.KV {
	i, found := find(list, name)
	rest := list[i:]
	if found {
		rest = rest[1:]
	}
	return slices.Concat(list[:i], []wire.KV{{Key: name, Val: val}}, rest)
}

// Drop returns a list without name.
func Drop(list []wire.KV, name string) []wire.KV {
	return slices.DeleteFunc(append([]wire.KV{}, list...), func(kv wire.KV) bool { return kv.Key == name })
}

// Bytes is the size of all names and values.
func Bytes(list []wire.KV) (n int) {
	for _, kv := range list {
		if !strings.HasPrefix(kv.Key, "ceph.owners") { // the limits of users have a bound of their own
			n += len(kv.Key) + len(kv.Val)
		}
	}
	return n
}

// maxNames is the longest list that listxattr(2) returns. No program could copy an inode with more.
const maxNames = 64 << 10

func nameBytes(list []wire.KV) (n int) {
	for _, kv := range list {
		if !strings.HasPrefix(kv.Key, "ceph.") {
			n += len(kv.Key) + 1
		}
	}
	return n
}

// Check returns the errno of a setxattr or rmxattr that no inode of this type would accept, or 0.
func Check(r *wire.Request, mode uint32) (errno uint32) {
	name, typ := r.Xname, mode&modeType
	switch user := strings.HasPrefix(name, "user."); {
	case len(name) > wire.MaxXattrName:
		return eRange
	case IsACL(name) && typ == modeLink:
		return eOpNotSupp
	case name == DefaultACL && typ != modeDir:
		return eAcces
	case user && typ != modeDir && typ != modeFile:
		return ePerm
	case name == "user.":
		return eInval
	case !user && !IsACL(name) && !strings.HasPrefix(name, "trusted.") && !strings.HasPrefix(name, "security."):
		return eOpNotSupp
	case len(r.Xval) > wire.MaxXattrValue:
		return eRange
	}
	return 0
}

// Outcome is that of a setxattr or rmxattr.
type Outcome struct {
	Errno   uint32
	Changed bool // else the rest is void; removing an absent ACL succeeds without a change
	Mode    uint32
	List    []wire.KV
}

// Apply runs a request that has passed Check.
func Apply(r *wire.Request, mode uint32, list []wire.KV) Outcome {
	_, exists := Get(list, r.Xname)
	remove := r.Op == wire.OpRmxattr || IsACL(r.Xname) && len(r.Xval) == 0
	if IsACL(r.Xname) && !remove {
		a := parseACL(r.Xval)
		if a == nil {
			return Outcome{Errno: eInval}
		}
		if r.Xname == AccessACL {
			old := mode
			mode = a.applyToMode(mode)
			if r.Set&wire.SetKillSgid != 0 {
				mode &^= modeSetgid
			}
			remove, exists = a.equalsMode(), exists || a.equalsMode() && mode != old
		}
	}
	switch {
	case remove && !exists && IsACL(r.Xname):
		return Outcome{}
	case !exists && (remove || r.OpenFlags&flagReplace != 0):
		return Outcome{Errno: eNoData}
	case remove:
		list = Drop(list, r.Xname)
	case exists && r.OpenFlags&flagCreate != 0:
		return Outcome{Errno: eExist}
	default:
		list = Set(list, r.Xname, r.Xval)
	}
	if Bytes(list) > wire.MaxXattrs || !exists && !remove && nameBytes(list) > maxNames {
		return Outcome{Errno: eNoSpc}
	}
	return Outcome{Changed: true, Mode: mode, List: list}
}

// HasACL reports whether list has either.
func HasACL(list []wire.KV) bool {
	return slices.ContainsFunc(list, func(kv wire.KV) bool { return IsACL(kv.Key) })
}
