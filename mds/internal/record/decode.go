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
	if len(b) > 0 && (b[0] == 3 || b[0] == 4) {
		return decodeOldDentry(b)
	}
	if err = wire.Unmarshal(b, &rec); err == nil && rec.Inode != nil {
		_, err = DecodeSnaps(rec.Inode.Snaps)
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
	err = wire.Unmarshal(b, &v)
	return Header{Version: v.Version, Entries: v.Entries, Subdirs: v.Subdirs, Mtime: v.Mtime, Ctime: v.Ctime, Change: v.Change, Rstat: v.Rstat}, err
}

// HeaderOf reads the header among the xattrs of a dirfrag object.
func HeaderOf(xattrs []wire.KV) (h Header, err error) {
	encoded, err := StoredHeader(xattrs)
	if err != nil {
		return h, err
	}
	return DecodeHeader(encoded)
}

// DecodeEntry reads a journal entry of any version.
func DecodeEntry(b []byte) (e Entry, err error) {
	if len(b) > 0 && (b[0] == 3 || b[0] == 4) {
		e, err = decodeOldEntry(b)
	} else {
		err = wire.Unmarshal(b, &e)
	}
	if err != nil {
		return Entry{}, fmt.Errorf("mds: journal entry: %w", err)
	}
	return e, nil
}
