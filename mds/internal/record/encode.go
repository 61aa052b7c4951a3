package record

import "github.com/capstan-fs/capstan/wire"

// Linkage is a Dentry to be encoded. It points into the cache and copies nothing.
type Linkage struct {
	Version, Hash uint64
	Ino           wire.Ino
	Inode         *Inode
	Charge        *Charge
	Nest          *Rstat
	Type          uint32
	At            int32
	Kind          Kind
}

// Update is an Entry to be encoded.
type Update struct {
	Session     uint64
	Tid, Oldest wire.Tid
	Ino, InoEnd wire.Ino
	Dentries    []DentryUpdate
	Headers     []HeaderUpdate
	Opened      []Session
	Closed      []uint64
	Tables      *Tables
	Moves       []Subtree
	Parts       []Transaction
}

// DentryUpdate is an EntryDentry to be encoded.
type DentryUpdate struct {
	Dir   wire.Ino
	Name  string
	Link  Linkage
	Delta *Delta // nil for a whole record
}

// HeaderUpdate is an EntryHeader to be encoded.
type HeaderUpdate struct {
	Dir    wire.Ino
	Header *Header
}

// Append encodes the entry.
func (u *Update) Append(b []byte) []byte {
	b = putArray(append(b, EntryVersion), 12)
	b = putUint(putUint(b, u.Session), uint64(u.Tid))
	b = putUint(putUint(b, uint64(u.Ino)), uint64(u.Oldest))
	b = putList(b, u.Dentries, (*DentryUpdate).put)
	b = putList(b, u.Headers, (*HeaderUpdate).put)
	b = putList(b, u.Opened, (*Session).put)
	b = putUint(putUints(b, u.Closed), uint64(u.InoEnd))
	if t := u.Tables; t == nil {
		b = append(b, 0xc0)
	} else {
		b = putList(putArray(b, 6), t.Sessions, (*Session).put)
		b = putUints(putUint(putUint(b, uint64(t.InoEnd)), uint64(t.InoMax)), t.Owing)
		b = putList(putList(b, t.Moves, (*Subtree).put), t.Parts, (*Transaction).put)
	}
	return putList(putList(b, u.Moves, (*Subtree).put), u.Parts, (*Transaction).put)
}

func (u *HeaderUpdate) put(b []byte) []byte {
	return putNested(putUint(putArray(b, 2), uint64(u.Dir)), u.Header.Append)
}

func (u *DentryUpdate) put(b []byte) []byte {
	if u.Delta == nil {
		return u.putFields(putArray(b, 3))
	}
	v := u.Link.Inode
	lists, xattrs := v.extra.lists, v.Xattrs
	if u.Delta.PartialBacks {
		v.extra.lists = nil
	}
	if u.Delta.PartialXattrs {
		v.Xattrs = nil
	}
	b = u.putFields(putArray(b, 4))
	v.extra.lists, v.Xattrs = lists, xattrs
	return u.Delta.put(b)
}

func (u *DentryUpdate) putFields(b []byte) []byte {
	return putNested(putString(putUint(b, uint64(u.Dir)), u.Name), u.Link.Append)
}

// Append encodes the dentry.
func (l *Linkage) Append(b []byte) []byte {
	b = putArray(append(b, DentryVersion), 9)
	b = putUint(putUint(b, l.Version), l.Hash)
	b = putUint(putUint(putUint(b, uint64(l.Kind)), uint64(l.Ino)), uint64(l.Type))
	if l.Kind == Primary {
		return append(l.Inode.put(b), 0xc0, 0xc0, 0)
	}
	b = append(b, 0xc0)
	if l.Charge == nil {
		b = append(b, 0xc0)
	} else if c := l.Charge; c.Owners != "" {
		b = putString(putEach(putArray(b, 4), []uint64{c.Bytes, c.XattrBytes, c.Links}), string(c.Owners))
	} else {
		more := usedOptional(l.Charge.XattrBytes, l.Charge.Links)
		b = putEach(putUint(putArray(b, 1+len(more)), l.Charge.Bytes), more)
	}
	return putUint(l.Nest.putOptional(b), uint64(l.At))
}

func (v *Inode) put(b []byte) []byte {
	var counts []uint64
	flags := 0
	if x := v.extra; x != nil && x.ChargesOwners {
		counts, flags = []uint64{uint64(x.XattrBytes), uint64(x.Links)}, 2
	} else if x != nil && x.Edited {
		counts, flags = []uint64{uint64(x.XattrBytes), uint64(x.Links)}, 1
	} else if x != nil {
		counts = usedOptional(uint64(x.XattrBytes), uint64(x.Links))
	}
	b = putArray(b, 28+len(counts)+flags)
	b = putUint(b, uint64(v.Ino))
	b = putUint(b, uint64(v.Mode))
	b = putUint(b, uint64(v.UID))
	b = putUint(b, uint64(v.GID))
	b = putUint(b, uint64(v.Nlink))
	b = putUint(b, uint64(v.Rdev))
	b = putUint(b, v.Size)
	b = putBool(b, v.Sparse)
	b = putUint(b, uint64(v.TruncSeq))
	b = putUint(b, v.CutFrom)
	b = putTime(b, v.Atime)
	b = putTime(b, v.Mtime)
	b = putTime(b, v.Ctime)
	b = putTime(b, v.Btime)
	b = putUint(b, v.Change)
	b = putString(b, v.Target)
	b = putUint(b, uint64(v.Pool))
	b = putUint(b, uint64(v.ObjectSize))
	b = putKVs(b, v.Xattrs)
	b = putArray(b, len(v.Ranges))
	for _, g := range v.Ranges {
		b = putUint(putUint(putArray(b, 2), g.Session), g.Max)
	}
	b = v.putBacks(b)
	b = putUint(b, v.Reach)
	b = putEach(putUint(v.putExtra(b), uint64(v.TimeSeq)), counts)
	if flags > 1 {
		b = putBool(b, v.extra.Edited)
	}
	if flags > 0 {
		b = putBool(b, true)
	}
	return b
}

func (v *Inode) putExtra(b []byte) []byte {
	x := v.extra
	if x == nil {
		return append(b, 0xc0, 0x90, 0, 0xc0, 0xc0)
	}
	b = putUints(putBytes(b, x.Inline), x.Quota)
	return x.Nest.putOptional(putBytes(putInt(b, int64(x.Pin)), x.Snaps))
}

// Append encodes the header.
func (v *Header) Append(b []byte) []byte {
	b = append(b, HeaderVersion)
	var delta uint64
	if v.OwnersDelta {
		delta = 1
	}
	more := usedOptional(v.RChange, v.RXattrBytes, v.RLinks, uint64(len(v.Owners)), uint64(v.OwnerMode), delta)
	b = putArray(b, 14+len(more))
	b = putUint(b, v.Version)
	b = putUint(b, v.Entries)
	b = putUint(b, v.Subdirs)
	b = putTime(b, v.Mtime)
	b = putTime(b, v.Ctime)
	b = putUint(b, v.Change)
	b = v.putFields(b)
	b = putUint(b, uint64(v.Of))
	b = putUint(b, uint64(v.Frags))
	b = putUint(b, uint64(v.From))
	b = v.putLater(putBool(b, v.Whole), more)
	if len(more) > 4 {
		b = putUint(b, uint64(v.OwnerMode))
	}
	if v.OwnersDelta {
		b = putBool(b, true)
	}
	return b
}

// putLater encodes the optional fields that used lists. The fourth of them stands for Owners.
func (v *Rstat) putLater(b []byte, used []uint64) []byte {
	if len(used) < 4 {
		return putEach(b, used)
	}
	return putString(putEach(b, used[:3]), string(v.Owners))
}

func (v *Rstat) putFields(b []byte) []byte {
	b = putUint(b, v.RBytes)
	b = putUint(b, v.RFiles)
	b = putUint(b, v.RSubdirs)
	return putTime(b, v.RCtime)
}

func (v *Rstat) putOptional(b []byte) []byte {
	if v == nil {
		return append(b, 0xc0)
	}
	more := usedOptional(v.RChange, v.RXattrBytes, v.RLinks, uint64(len(v.Owners)))
	return v.putLater(v.putFields(putArray(b, 4+len(more))), more)
}

// usedOptional leaves out the trailing zeros, so that older versions can read a record without them.
func usedOptional(fields ...uint64) []uint64 {
	for len(fields) > 0 && fields[len(fields)-1] == 0 {
		fields = fields[:len(fields)-1]
	}
	return fields
}

func putEach(b []byte, fields []uint64) []byte {
	for _, n := range fields {
		b = putUint(b, n)
	}
	return b
}

func (s Session) put(b []byte) []byte {
	s.Done = orEmpty(s.Done)
	return putRecord(b, &s)
}

func (m Subtree) put(b []byte) []byte {
	m.Bounds = orEmpty(m.Bounds)
	return putRecord(b, &m)
}

func (v Transaction) put(b []byte) []byte {
	v.Left = orEmpty(v.Left)
	return putRecord(b, &v)
}

// EncodeLocation encodes a Location.
func EncodeLocation(dir wire.Ino, name string) []byte {
	return putString(putUint(putArray([]byte{locationVersion}, 2), uint64(dir)), name)
}
