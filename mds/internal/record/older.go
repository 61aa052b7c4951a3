package record

import "github.com/capstan-fs/capstan/wire"

// A volume keeps older records until their dirfrag is written again, or their segment expires.
//
//	header 1   has no fragments
//	dentry 3   cannot link to another rank's file
//	dentry 4   has no TimeSeq
//	entry 3    has no transactions
//	entry 4    has no nested subtrees

type header1 struct {
	_msgpack struct{} `msgpack:",as_array"`
	Version  uint64
	Entries  uint64
	Subdirs  uint64
	Mtime    wire.Time
	Ctime    wire.Time
	Change   uint64
	Rstat
	Frags []uint32
}

type dentry3 struct {
	_msgpack struct{} `msgpack:",as_array"`
	Version  uint64
	Hash     uint64
	Kind     Kind
	Ino      wire.Ino
	Type     uint32
	Inode    *inode4
	Charge   *Charge
	Nest     *Rstat
}

func (*dentry3) WireVersion() byte { return 3 }

type entry3 struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  uint64
	Tid      wire.Tid
	Ino      wire.Ino
	Oldest   wire.Tid
	Dentries []EntryDentry
	Headers  []EntryHeader
	Opened   []Session
	Closed   []uint64
	InoEnd   wire.Ino
	Tables   *tables3
	Moves    []subtree4
}

func (*entry3) WireVersion() byte { return 3 }

type tables3 struct {
	_msgpack struct{} `msgpack:",as_array"`
	Sessions []Session
	InoEnd   wire.Ino
	InoMax   wire.Ino
	Owing    []wire.Ino
	Moves    []subtree4
}

type inode4 struct {
	_msgpack struct{} `msgpack:",as_array"`
	Inode
	Extra
}

func (v *inode4) inode() *StoredInode {
	if v == nil {
		return nil
	}
	return &StoredInode{Inode: v.Inode, Extra: v.Extra}
}

type dentry4 struct {
	_msgpack struct{} `msgpack:",as_array"`
	Version  uint64
	Hash     uint64
	Kind     Kind
	Ino      wire.Ino
	Type     uint32
	Inode    *inode4
	Charge   *Charge
	Nest     *Rstat
	At       int32
}

func (*dentry4) WireVersion() byte { return 4 }

type subtree4 struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      wire.Ino
	State    SubtreeState
	Rank     wire.Rank
	Attempt  uint64
	Named    bool
	Parent   wire.Ino
	Name     string
	Path     string
	Pin      int32
	Dentry   []byte
	Header   []byte
}

type entry4 struct {
	_msgpack struct{} `msgpack:",as_array"`
	Session  uint64
	Tid      wire.Tid
	Ino      wire.Ino
	Oldest   wire.Tid
	Dentries []EntryDentry
	Headers  []EntryHeader
	Opened   []Session
	Closed   []uint64
	InoEnd   wire.Ino
	Tables   *tables4
	Moves    []subtree4
	Parts    []Transaction
}

func (*entry4) WireVersion() byte { return 4 }

type tables4 struct {
	_msgpack struct{} `msgpack:",as_array"`
	Sessions []Session
	InoEnd   wire.Ino
	InoMax   wire.Ino
	Owing    []wire.Ino
	Moves    []subtree4
	Parts    []Transaction
}

func subtreesOf4(list []subtree4) (out []Subtree) {
	for i := range list {
		m := &list[i]
		out = append(out, Subtree{Ino: m.Ino, State: m.State, Rank: m.Rank, Attempt: m.Attempt, Named: m.Named, Parent: m.Parent, Name: m.Name,
			Path: m.Path, Pin: m.Pin, Dentry: m.Dentry, Header: m.Header})
	}
	return out
}

func (v *entry4) entry() *Entry {
	e := &Entry{Session: v.Session, Tid: v.Tid, Ino: v.Ino, Oldest: v.Oldest, Dentries: v.Dentries, Headers: v.Headers, Opened: v.Opened,
		Closed: v.Closed, InoEnd: v.InoEnd, Moves: subtreesOf4(v.Moves), Parts: v.Parts}
	if t := v.Tables; t != nil {
		e.Tables = &Tables{Sessions: t.Sessions, InoEnd: t.InoEnd, InoMax: t.InoMax, Owing: t.Owing, Moves: subtreesOf4(t.Moves), Parts: t.Parts}
	}
	return e
}
