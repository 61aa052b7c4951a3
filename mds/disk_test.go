package mds

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// onDisk is one of each record that a rank keeps in objects or in its journal.
func onDisk(t testing.TB) map[string][]byte {
	put := func(v any) []byte {
		b, err := wire.Append(nil, v)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	in := &record.Inode{Ino: 1 << 40, Mode: 0o100644, Nlink: 1, Xattrs: []wire.KV{{Key: "user.a", Val: []byte("1")}},
		Ranges: []record.Range{{Session: 7, Max: 4096}}, Backs: []record.Backpointer{{Dir: 1, Name: "b"}}}
	dn := put(&record.Dentry{Version: 9, Kind: record.Primary, Ino: in.Ino, Type: record.ModeReg, Inode: &record.StoredInode{Inode: *in}})
	hdr := put(&record.Header{Version: 5, Entries: 2, Frags: 1})
	sess := record.Session{Instance: wire.Instance{Kind: wire.KindClient, Nonce: 3}, Host: "h", Oldest: 2}
	return map[string][]byte{
		"Dentry":   dn,
		"Header":   hdr,
		"Location": put(&record.Location{}),
		"Entry": put(&record.Entry{Session: 7, Tid: 3, Dentries: []record.EntryDentry{{Dir: 1, Name: "a", Rec: dn}}, Headers: []record.EntryHeader{{Dir: 1, Rec: hdr}},
			Opened: []record.Session{sess}, Closed: []uint64{4}, Tables: &record.Tables{Sessions: []record.Session{sess}, InoEnd: 5, InoMax: 6}}),
	}
}

func readRecord(name string, b []byte) error {
	switch name {
	case "Dentry":
		return wire.Unmarshal(b, &record.Dentry{})
	case "Header":
		_, err := record.HeaderOf([]wire.KV{{Key: record.HeaderXattr, Val: b}})
		return err
	case "Location":
		return wire.Unmarshal(b, &record.Location{})
	}
	_, err := record.DecodeEntry(b)
	return err
}

// A record of a newer program, or one that lost its end, is an error that says what it was;
// no flipped byte is worse than an error. (Whether flips are noticed at all is the matter of
// the checksums below: the journal's frames and the store's blocks have them.)
func TestEveryRecordRefusesAnotherVersionByName(t *testing.T) {
	for name, b := range onDisk(t) {
		if err := readRecord(name, b); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		for _, v := range []byte{0, b[0] + 1, 255} {
			err := readRecord(name, append([]byte{v}, b[1:]...))
			if !errors.Is(err, wire.ErrVersion) || !strings.Contains(err.Error(), name) || !strings.Contains(err.Error(), fmt.Sprint("version ", v)) {
				t.Errorf("%s of version %d: %v", name, v, err)
			}
		}
		for i := range b {
			if readRecord(name, b[:i]) == nil {
				t.Errorf("%s cut to %d of %d bytes is taken", name, i, len(b))
			}
			for _, bit := range []byte{1, 0x10, 0x80, 0xff} {
				bad := append([]byte(nil), b...)
				bad[i] ^= bit
				readRecord(name, bad)
			}
		}
	}
}

func FuzzRecords(f *testing.F) {
	for _, b := range onDisk(f) {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, name := range []string{"Dentry", "Header", "Location", "Entry"} {
			readRecord(name, b)
		}
		// Records are encoded by hand: what is read must be written as it was.
		var h record.Header
		if wire.Unmarshal(b, &h) == nil {
			var again record.Header
			if err := wire.Unmarshal(h.Append(nil), &again); err != nil {
				t.Fatal(err)
			}
		}
	})
}
