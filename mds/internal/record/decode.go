package record

import (
	"fmt"

	"github.com/capstan-fs/capstan/wire"
)

// The versions that are written.
const (
	DentryVersion   = 5
	HeaderVersion   = 2
	EntryVersion    = 5
	locationVersion = 1
)

func (*Dentry) WireVersion() byte { return DentryVersion }
func (*Header) WireVersion() byte { return HeaderVersion }
func (*Entry) WireVersion() byte  { return EntryVersion }

// DecodeDentry reads a dentry of any version.
func DecodeDentry(b []byte) (rec Dentry, err error) {
	switch {
	case len(b) > 0 && b[0] == 3:
		var v dentry3
		err = wire.Unmarshal(b, &v)
		rec = Dentry{Version: v.Version, Hash: v.Hash, Kind: v.Kind, Ino: v.Ino, Type: v.Type, Inode: v.Inode.inode(), Charge: v.Charge, Nest: v.Nest}
	case len(b) > 0 && b[0] == 4:
		var v dentry4
		err = wire.Unmarshal(b, &v)
		rec = Dentry{Version: v.Version, Hash: v.Hash, Kind: v.Kind, Ino: v.Ino, Type: v.Type, Inode: v.Inode.inode(), Charge: v.Charge, Nest: v.Nest, At: v.At}
	default:
		err = wire.Unmarshal(b, &rec)
	}
	return rec, err
}

// DecodeHeader reads a header of either version.
func DecodeHeader(b []byte) (h Header, err error) {
	if len(b) == 0 || b[0] != 1 {
		err = wire.Unmarshal(b, &h)
		return h, err
	}
	var v header1
	if err = wire.Unmarshal(b, &v); err != nil {
		return h, err
	}
	return Header{Version: v.Version, Entries: v.Entries, Subdirs: v.Subdirs, Mtime: v.Mtime, Ctime: v.Ctime, Change: v.Change, Rstat: v.Rstat}, nil
}

// HeaderOf reads the header among the xattrs of a dirfrag object.
func HeaderOf(xattrs []wire.KV) (h Header, err error) {
	for _, kv := range xattrs {
		if kv.Key == HeaderXattr {
			return DecodeHeader(kv.Val)
		}
	}
	return h, fmt.Errorf("no header")
}

// DecodeEntry reads a journal entry of any version.
func DecodeEntry(b []byte) (Entry, error) {
	e, err := decodeEntry(b)
	if err != nil {
		return Entry{}, fmt.Errorf("mds: journal entry: %w", err)
	}
	return *e, nil
}

func decodeEntry(b []byte) (*Entry, error) {
	e := &Entry{}
	if len(b) > 0 && b[0] == 4 {
		var v entry4
		err := wire.Unmarshal(b, &v)
		return v.entry(), err
	}
	if len(b) == 0 || b[0] != 3 {
		return e, wire.Unmarshal(b, e)
	}
	var v entry3
	if err := wire.Unmarshal(b, &v); err != nil {
		return nil, err
	}
	*e = Entry{Session: v.Session, Tid: v.Tid, Ino: v.Ino, Oldest: v.Oldest, Dentries: v.Dentries, Headers: v.Headers, Opened: v.Opened,
		Closed: v.Closed, InoEnd: v.InoEnd, Moves: subtreesOf4(v.Moves)}
	if t := v.Tables; t != nil {
		e.Tables = &Tables{Sessions: t.Sessions, InoEnd: t.InoEnd, InoMax: t.InoMax, Owing: t.Owing, Moves: subtreesOf4(t.Moves)}
	}
	return e, nil
}
