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
	Version uint64
	Entries uint64
	Subdirs uint64
	Mtime   wire.Time
	Ctime   wire.Time
	Change  uint64
	Rstat
	Frags []uint32
}

type dentry3 struct {
	Version uint64
	Hash    uint64
	Kind    Kind
	Ino     wire.Ino
	Type    uint32
	Inode   *inode4
	Charge  *Charge
	Nest    *Rstat
}

func (*dentry3) WireVersion() byte { return 3 }

// entryHead is the fields before an entry's tables.
type entryHead struct {
	Session  uint64
	Tid      wire.Tid
	Ino      wire.Ino
	Oldest   wire.Tid
	Dentries []EntryDentry
	Headers  []EntryHeader
	Opened   []Session
	Closed   []uint64
	InoEnd   wire.Ino
}

type entry3 struct {
	entryHead
	Tables *tables3
	Moves  []subtree4
}

func (*entry3) WireVersion() byte { return 3 }

type tables3 struct {
	Sessions []Session
	InoEnd   wire.Ino
	InoMax   wire.Ino
	Owing    []wire.Ino
	Moves    []subtree4
}

type inode4 struct {
	Inode
	Extra
}

// dentry4 has the fields of version 3 first, as do the other records of version 4.
type dentry4 struct {
	dentry3
	At int32
}

func (*dentry4) WireVersion() byte { return 4 }

type subtree4 struct {
	Ino     wire.Ino
	State   SubtreeState
	Rank    wire.Rank
	Attempt uint64
	Named   bool
	Parent  wire.Ino
	Name    string
	Path    string
	Pin     int32
	Dentry  []byte
	Header  []byte
}

type entry4 struct {
	entryHead
	Tables *tables4
	Moves  []subtree4
	Parts  []Transaction
}

func (*entry4) WireVersion() byte { return 4 }

type tables4 struct {
	tables3
	Parts []Transaction
}

func subtreesOf4(list []subtree4) (out []Subtree) {
	for _, m := range list {
		out = append(out, Subtree{Ino: m.Ino, State: m.State, Rank: m.Rank, Attempt: m.Attempt, Named: m.Named, Parent: m.Parent, Name: m.Name,
			Path: m.Path, Pin: m.Pin, Dentry: m.Dentry, Header: m.Header})
	}
	return out
}

func decodeOldDentry(b []byte) (rec Dentry, err error) {
	var v dentry4
	if b[0] == 3 {
		err = wire.Unmarshal(b, &v.dentry3)
	} else {
		err = wire.Unmarshal(b, &v)
	}
	rec = Dentry{Version: v.Version, Hash: v.Hash, Kind: v.Kind, Ino: v.Ino, Type: v.Type,
		Charge: v.Charge, Nest: v.Nest, At: v.At}
	if v.Inode != nil {
		rec.Inode = &StoredInode{Inode: v.Inode.Inode, Extra: v.Inode.Extra}
	}
	return rec, err
}

func decodeOldEntry(b []byte) (e Entry, err error) {
	var v entry4
	if b[0] == 3 {
		var old entry3
		err = wire.Unmarshal(b, &old)
		v.entryHead, v.Moves = old.entryHead, old.Moves
		if old.Tables != nil {
			v.Tables = &tables4{tables3: *old.Tables}
		}
	} else {
		err = wire.Unmarshal(b, &v)
	}
	e = Entry{Session: v.Session, Tid: v.Tid, Ino: v.Ino, Oldest: v.Oldest, Dentries: v.Dentries,
		Headers: v.Headers, Opened: v.Opened, Closed: v.Closed, InoEnd: v.InoEnd,
		Moves: subtreesOf4(v.Moves), Parts: v.Parts}
	if t := v.Tables; t != nil {
		e.Tables = &Tables{Sessions: t.Sessions, InoEnd: t.InoEnd, InoMax: t.InoMax, Owing: t.Owing,
			Moves: subtreesOf4(t.Moves), Parts: t.Parts}
	}
	return e, err
}
