package record

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/internal/testkit/property"
	"github.com/capstan-fs/capstan/wire"
)

// The hand-written encoders write what the msgpack decoder reads: every field, in order.
func TestRecordsSurviveTheirEncoding(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		in := Inode{
			Ino: wire.Ino(rapid.Uint64().Draw(t, "ino")), Mode: rapid.Uint32().Draw(t, "mode"), UID: rapid.Uint32().Draw(t, "uid"),
			GID: rapid.Uint32().Draw(t, "gid"), Nlink: rapid.Uint32().Draw(t, "nlink"), Rdev: rapid.Uint32().Draw(t, "rdev"),
			Size: rapid.Uint64().Draw(t, "size"), Sparse: rapid.Bool().Draw(t, "sparse"), TruncSeq: rapid.Uint32().Draw(t, "seq"), TimeSeq: rapid.Uint32().Draw(t, "times"),
			CutFrom: rapid.Uint64().Draw(t, "cut"), Atime: drawTime(t), Mtime: drawTime(t), Ctime: drawTime(t), Btime: drawTime(t),
			Change: rapid.Uint64().Draw(t, "change"), Target: rapid.StringN(0, 300, 4000).Draw(t, "target"),
			Pool: rapid.Uint32().Draw(t, "pool"), ObjectSize: rapid.Uint32().Draw(t, "osize"), Reach: rapid.Uint64().Draw(t, "reach"),
			Xattrs: []wire.KV{}, Ranges: []Range{}, Backs: []Backpointer{},
			extra: &Extra{Quota: []uint64{}, Pin: rapid.Int32().Draw(t, "pin"), Inline: rapid.SliceOfN(rapid.Byte(), 1, 300).Draw(t, "inline")},
		}
		nest := Rstat{RBytes: rapid.Uint64().Draw(t, "rbytes"), RFiles: in.Size, RSubdirs: in.Reach, RCtime: drawTime(t)}
		count := rapid.Uint64Range(0, 2)
		nest.RChange, nest.RXattrBytes, nest.RLinks = count.Draw(t, "rchange"), count.Draw(t, "rxattr"), count.Draw(t, "rlinks")
		in.extra.XattrBytes, in.extra.Links = uint32(count.Draw(t, "xattrBytes")), uint32(count.Draw(t, "links"))
		in.extra.Edited = rapid.Bool().Draw(t, "edited")
		if rapid.Bool().Draw(t, "nest") {
			in.extra.Nest = &nest
		}
		for i := rapid.IntRange(0, 20).Draw(t, "xattrs"); i > 0; i-- {
			in.Xattrs = append(in.Xattrs, wire.KV{Key: rapid.String().Draw(t, "key"), Val: rapid.SliceOfN(rapid.Byte(), 0, 70000).Draw(t, "val")})
		}
		for i := rapid.IntRange(0, 17).Draw(t, "ranges"); i > 0; i-- {
			in.Ranges = append(in.Ranges, Range{Session: rapid.Uint64().Draw(t, "s"), Max: rapid.Uint64().Draw(t, "m")})
		}
		for i := rapid.IntRange(0, 3).Draw(t, "backs"); i > 0; i-- {
			in.Backs = append(in.Backs, Backpointer{Dir: wire.Ino(rapid.Uint64().Draw(t, "d")), Name: "x\xff\x00y"})
		}
		want := Dentry{Version: rapid.Uint64().Draw(t, "version"), Hash: rapid.Uint64().Draw(t, "hash"), Kind: Primary, Ino: in.Ino, Type: in.Mode & ModeType, Inode: &StoredInode{Inode: in, Extra: *in.extra, TimeSeq: in.TimeSeq}}
		dn := &Linkage{Version: want.Version, Hash: want.Hash, Kind: Primary, Ino: in.Ino, Type: want.Type, Inode: &in}
		var got Dentry
		if err := wire.Unmarshal(dn.Append(nil), &got); err != nil {
			t.Fatal(err)
		}
		want.Inode.extra, want.Inode.Inode.TimeSeq = nil, 0
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("got  %+v\nwant %+v", *got.Inode, *want.Inode)
		}
		h := Header{Version: want.Version, Entries: in.Size, Subdirs: in.Reach, Mtime: in.Mtime, Ctime: in.Ctime, Change: in.Change, Rstat: nest, Of: in.Ino, Frags: in.UID, From: in.Ino, Whole: in.Sparse}
		var gh Header
		if err := wire.Unmarshal(h.Append(nil), &gh); err != nil || !reflect.DeepEqual(gh, h) {
			t.Fatalf("header %+v, %v", gh, err)
		}
	})
}

func TestASubtreeSurvivesItsEncoding(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		want := Subtree{Ino: wire.Ino(rapid.Uint64().Draw(t, "ino")), State: Importing, Rank: wire.Rank(rapid.Int32().Draw(t, "rank")),
			Attempt: rapid.Uint64().Draw(t, "attempt"), Named: rapid.Bool().Draw(t, "named"), Parent: wire.Ino(rapid.Uint64().Draw(t, "parent")),
			Name: "x\xff", Path: rapid.String().Draw(t, "path"), Pin: rapid.Int32().Draw(t, "pin"), Dentry: rapid.SliceOfN(rapid.Byte(), 1, 300).Draw(t, "dentry"), Header: []byte{1},
			Bounds: []wire.Bound{{Ino: 7, Rank: 2, Attempt: 1 << 40, Parent: 8, Name: "y", Path: "/y"}}}
		if got, err := DecodeEntry((&Update{Moves: []Subtree{want}}).Append(nil)); err != nil || len(got.Moves) != 1 || !reflect.DeepEqual(got.Moves[0], want) {
			t.Fatalf("got  %+v, %v\nwant %+v", got, err, want)
		}
	})
}

func drawTime(t *rapid.T) wire.Time {
	return wire.Time{Sec: rapid.Int64().Draw(t, "sec"), Nsec: rapid.Uint32().Draw(t, "nsec")}
}

// The encoding of a record does not change by accident: what is on disk must stay readable.
func TestGoldenRecords(t *testing.T) {
	dn := &Linkage{Version: 9, Hash: 1 << 40, Kind: Primary, Ino: 1 << 40, Type: ModeReg, Inode: &Inode{
		Ino: 1 << 40, Mode: 0o100644, UID: 1000, Nlink: 1, Size: 70000, Mtime: wire.Time{Sec: -1, Nsec: 5}, Change: 3,
		Xattrs: []wire.KV{{Key: "user.a", Val: []byte("1")}}, Ranges: []Range{{Session: 7, Max: 4096}}}}
	const want = "059909cf0000010000000000" + "01cf0000010000000000cd8000" +
		"dc001ccf0000010000000000cd81a4cd03e8000100ce00011170c2000092000092d3ffffffffffffffff05920000920000" +
		"03a000009192a6757365722e61c40131919207cd10009000c09000c0c000c0c000"
	if got := hex.EncodeToString(dn.Append(nil)); got != want {
		t.Fatalf("got  %s\nwant %s", got, want)
	}
	h := Header{Version: 5, Entries: 2, Subdirs: 1, Mtime: wire.Time{Sec: 10}}
	if got, want := hex.EncodeToString(h.Append(nil)), "029e05020192"+"0a00920000000000"+"009200000000"+"00c2"; got != want {
		t.Fatalf("got  %s\nwant %s", got, want)
	}
	null := &Linkage{Version: 3}
	if got := null.Append(nil); !bytes.Equal(got, []byte{5, 0x99, 3, 0, 0, 0, 0, 0xc0, 0xc0, 0xc0, 0}) {
		t.Fatalf("%x", got)
	}
	remote := &Linkage{Version: 4, Kind: Remote, Ino: 7, Charge: &Charge{Bytes: 200}}
	if got, want := hex.EncodeToString(remote.Append(nil)), "05990400020700c091ccc8c000"; got != want {
		t.Fatalf("got  %s\nwant %s", got, want)
	}
	far := &Linkage{Version: 4, Kind: Remote, Ino: 7, Type: ModeDir, Nest: &Rstat{RBytes: 200, RFiles: 1}}
	if got, want := hex.EncodeToString(far.Append(nil)), "059904000207cd4000c0c094ccc801009200"+"0000"; got != want {
		t.Fatalf("got  %s\nwant %s", got, want)
	}
}

// Bytes of a newer program are refused by name, not misread.
func TestUnknownRecordVersionIsRefused(t *testing.T) {
	var rec Dentry
	if err := wire.Unmarshal([]byte{5, 0x99}, &rec); err == nil {
		t.Fatal("version 5 was read")
	}
	if _, err := DecodeEntry([]byte{9}); err == nil {
		t.Fatal("entry of version 9 was read")
	}
}

func TestRecordsOfVersion3(t *testing.T) {
	b, err := hex.DecodeString("039804000" + "20700c091ccc8c0")
	if err != nil {
		t.Fatal(err)
	}
	got, err := DecodeDentry(b)
	want := Dentry{Version: 4, Kind: Remote, Ino: 7, Charge: &Charge{Bytes: 200}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("got  %+v, %v\nwant %+v", got, err, want)
	}
	b, err = wire.Append(nil, &entry3{entryHead: entryHead{Session: 5, Tid: 6, Dentries: []EntryDentry{{Dir: 1, Name: "x", Rec: b}}},
		Tables: &tables3{InoEnd: 8, Moves: []subtree4{{Ino: 9, State: Exported}}}})
	if err != nil {
		t.Fatal(err)
	}
	e, err := DecodeEntry(b)
	if err != nil || e.Session != 5 || e.Tid != 6 || len(e.Dentries) != 1 || e.Tables.InoEnd != 8 || len(e.Tables.Moves) != 1 || e.Tables.Moves[0].Ino != 9 {
		t.Fatalf("%+v, %v", e, err)
	}
}

func TestEntriesOfVersion4(t *testing.T) {
	line := []subtree4{{Ino: 9, State: Exported, Rank: 2, Attempt: 3, Named: true, Parent: 4, Name: "x"}}
	b, err := wire.Append(nil, &entry4{entryHead: entryHead{Session: 5, Tid: 6}, Moves: line,
		Tables: &tables4{tables3: tables3{InoEnd: 8, Moves: line}, Parts: []Transaction{{ID: 7}}}})
	if err != nil {
		t.Fatal(err)
	}
	e, err := DecodeEntry(b)
	if err != nil || e.Session != 5 || e.Tid != 6 || e.Tables.InoEnd != 8 || len(e.Tables.Parts) != 1 || len(e.Moves) != 1 || len(e.Tables.Moves) != 1 {
		t.Fatalf("%+v, %v", e, err)
	}
	if m := e.Tables.Moves[0]; m.Ino != 9 || m.State != Exported || m.Rank != 2 || m.Attempt != 3 || !m.Named || m.Parent != 4 || m.Name != "x" {
		t.Fatalf("%+v", m)
	}
}

func TestNamesOfVersion4(t *testing.T) {
	b, err := hex.DecodeString("049909cf0000010000000000" + "01cf0000010000000000cd8000" +
		"dc001bcf0000010000000000cd81a4cd03e8000100ce00011170c2000092000092d3ffffffffffffffff05920000920000" +
		"03a000009192a6757365722e61c40131919207cd10009000c09000c0c0c0c000")
	if err != nil {
		t.Fatal(err)
	}
	got, err := DecodeDentry(b)
	if err != nil || got.Version != 9 || got.Inode == nil || got.Inode.Size != 70000 || got.Inode.UID != 1000 || got.Inode.TimeSeq != 0 || len(got.Inode.Ranges) != 1 {
		t.Fatalf("%+v, %v", got, err)
	}
	null, err := DecodeDentry([]byte{4, 0x99, 3, 0, 0, 0, 0, 0xc0, 0xc0, 0xc0, 0})
	if err != nil || null.Version != 3 || null.Inode != nil {
		t.Fatalf("%+v, %v", null, err)
	}
}

func TestJournaledEditsRebuildLargeLists(t *testing.T) {
	in := Inode{Ino: 9, Xattrs: xattr.Set(nil, "user.large", make([]byte, largeXattrs))}
	var h History
	for version := uint64(1); version < 40; version++ {
		in.AddBack(Backpointer{Dir: wire.Ino(version)})
		in.RemoveBack(Backpointer{Dir: wire.Ino(version / 3)})
		in.Xattrs = xattr.Set(xattr.Drop(in.Xattrs, fmt.Sprint(version/2)), fmt.Sprint(version), []byte{1})
		link := Linkage{Version: version, Kind: Primary, Ino: 9, Inode: &in}
		u := Update{Dentries: []DentryUpdate{{Link: link, Delta: in.TakeDelta(ID{1, version - 1}, ID{1, version}, true)}}}
		e, err := DecodeEntry(u.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		rec, err := DecodeDentry(e.Dentries[0].Rec)
		if size := len(e.Dentries[0].Rec); err != nil || version > 1 && size > 200 {
			t.Fatalf("version %d has %d bytes: %v", version, size, err)
		}
		h.Add(&rec.Inode.Inode, version, cmp.Or(e.Dentries[0].Delta, &Delta{}))
		if backs, xattrs := h.Lists(); !slices.Equal(backs, slices.Collect(in.AllBacks())) || !reflect.DeepEqual(xattrs, in.Xattrs) {
			t.Fatalf("version %d: rebuilt %v and %d xattrs", version, backs, len(xattrs))
		}
	}
}
