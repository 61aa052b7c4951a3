package mds

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/internal/rankjournal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/inonum"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// What tools read and write of a rank's objects (capstan fsck). The records themselves are in
// internal/record; nothing of the rank uses this file.

// Records on disk, for those who look at them without a rank.
type (
	DentryRecord = dentryRec
	InodeRecord  = inodeDisk
	HeaderRecord = headerRec
	EntryRecord  = entryRec
	IndexRecord  = indexRec
	BackPointer  = backRec
	NestRecord   = nestRec
	ChargeRecord = chargeRec
	MoveRecord   = moveRec
	PartRecord   = partRec
	DentryKind   = dentryKind
)

// CurrentFormat is the version of the metadata that a rank writes. It reads all earlier ones.
const CurrentFormat = 3

// Format is the CurrentFormat of version 0.2.0.
const Format = 2

// Kinds of dentry records.
const (
	DentryNull   = DentryKind(record.Null)
	DentryHome   = DentryKind(record.Primary)
	DentryRemote = DentryKind(record.Remote)
)

// States of a MoveRecord.
const (
	MoveExported = moveState(record.Exported)
	MoveImported = moveState(record.Imported)
)

// SegmentHead returns the first entry of a journal without sessions or subtrees. Inode numbers from
// inoEnd up to inoMax are free.
func SegmentHead(inoEnd, inoMax wire.Ino) *EntryRecord {
	return &EntryRecord{Tables: &tablesRec{InoEnd: inoEnd, InoMax: inoMax}}
}

// Names of what a directory's object has.
const (
	BaseIno     = wire.Ino(2)
	RootName    = record.RootName
	HeaderXattr = record.HeaderXattr
)

// MetaObjectKind says what an object of the metadata pool is.
type MetaObjectKind uint8

// Kinds of metadata objects.
const (
	MetaUnknown MetaObjectKind = iota
	MetaDir                    // number: the directory's inode
	MetaIndex                  // number: inode numbers >> 12
	MetaJournalHead
	MetaJournal // number: the object's place
	MetaAudit
)

// MetaObject tells what an object of the metadata pool is by its name.
func MetaObject(name string) (kind MetaObjectKind, number uint64, rank wire.Rank) {
	if auditlog.IsObject(name) {
		return MetaAudit, 0, 0
	}
	if s, ok := strings.CutSuffix(name, ".00000000.dir"); ok {
		if n, err := strconv.ParseUint(s, 16, 64); err == nil && DirObjectName(wire.Ino(n)) == name {
			return MetaDir, n, 0
		}
	}
	if s, ok := strings.CutPrefix(name, "index."); ok {
		if n, err := strconv.ParseUint(s, 16, 64); err == nil && fmt.Sprintf("index.%x", n) == name {
			return MetaIndex, n, 0
		}
	}
	if s, ok := strings.CutPrefix(name, "journal."); ok {
		r, what, _ := strings.Cut(s, ".")
		n, err := strconv.ParseInt(r, 10, 32)
		if err != nil || strconv.FormatInt(n, 10) != r {
			return MetaUnknown, 0, 0
		}
		if what == "head" {
			return MetaJournalHead, 0, wire.Rank(n)
		}
		if at, err := strconv.ParseUint(what, 16, 64); err == nil && fmt.Sprintf("%08x", at) == what {
			return MetaJournal, at, wire.Rank(n)
		}
	}
	return MetaUnknown, 0, 0
}

// DataObjectParts reads the name that wire.DataObject makes.
func DataObjectParts(name string) (ino wire.Ino, block uint64, ok bool) {
	return wire.ParseDataObject(name)
}

// DirObjectName names the object of a directory.
func DirObjectName(ino wire.Ino) string { return record.DirObjectName(ino) }

// JournalPrefix begins the names of a rank's journal objects.
func JournalPrefix(r wire.Rank) string { return rankjournal.Prefix(r) }

// IndexObjectName names the object with the index line of ino; IndexKey is the line's key.
func IndexObjectName(ino wire.Ino) string { return inonum.ObjectName(ino) }

// IndexKey is the key of an inode's line in the index.
func IndexKey(ino wire.Ino) string { return inonum.Key(ino) }

// IndexObjectOf names the index object whose number MetaObject has returned.
func IndexObjectOf(number uint64) string { return fmt.Sprintf("index.%x", number) }

// IndexedIno undoes IndexKey.
func IndexedIno(key string) (wire.Ino, bool) {
	ino, err := strconv.ParseUint(key, 16, 64)
	return wire.Ino(ino), err == nil
}

// ShardOf says which of a rank's stray and links directories is an inode's.
func ShardOf(ino wire.Ino) int { return int(uint64(ino) % wire.SystemShards) }

// StrayName names an inode in its stray or links directory.
func StrayName(ino wire.Ino) string { return cache.StrayName(ino) }

// SystemDirs lists the names in a rank's base directory and their inode numbers.
func SystemDirs(r wire.Rank) (names []string, inos []wire.Ino) { return record.SystemDirs(r) }

// DentryKey is a name's key in its directory's omap; DentryName undoes it.
func DentryKey(name string) string { return name + record.KeySuffix }

// DentryName is the name of an omap key; false: the key is not of the present version.
func DentryName(key string) (string, bool) { return strings.CutSuffix(key, record.KeySuffix) }

// HashName is the cookie that a name wants.
func HashName(name string) uint64 { return cache.Cookie(name) }

// FragNumber reads the name under which a directory has a fragment: what the fragment begins at (internal/dirfrag).
func FragNumber(name string) (uint64, bool) { return cache.FragNumber(name) }

// FragPlace is the number that decides to which fragment a name belongs.
func FragPlace(name string) uint64 { return cache.Cookie(name) >> cache.FragShift }

// DecodeDentry reads a dentry's record; a record that no rank would take is an error.
func DecodeDentry(b []byte) (rec DentryRecord, err error) {
	if rec, err = decodeView[DentryRecord](b, record.DecodeDentry); err != nil {
		return rec, err
	}
	switch {
	case rec.Kind > DentryRemote:
		return rec, fmt.Errorf("record of kind %d", rec.Kind)
	case rec.Kind == DentryKind(record.Primary) && (rec.Inode == nil || rec.Inode.Ino != rec.Ino):
		return rec, fmt.Errorf("a home without its inode")
	}
	return rec, nil
}

// DecodeHeader reads a directory's header out of its object's xattrs.
func DecodeHeader(xattrs []wire.KV) (HeaderRecord, error) {
	h, err := record.HeaderOf(xattrs)
	if err != nil {
		return HeaderRecord{}, err
	}
	return DecodeHeaderBytes(h.Append(nil))
}

// DecodeHeaderBytes reads the header as a journal entry has it.
func DecodeHeaderBytes(b []byte) (HeaderRecord, error) {
	return decodeView[HeaderRecord](b, record.DecodeHeader)
}

// DecodeEntry reads a journal entry.
func DecodeEntry(b []byte) (*EntryRecord, error) {
	e, err := decodeView[EntryRecord](b, record.DecodeEntry)
	if err != nil {
		return nil, err
	}
	return &e, nil
}

// DecodeIndex reads a line of the index.
func DecodeIndex(b []byte) (rec IndexRecord, err error) {
	err = wire.Unmarshal(b, &rec)
	return rec, err
}

// EncodeRecord is what the three decoders above read.
func EncodeRecord(rec any) []byte {
	b, err := wire.Append(nil, rec)
	if err != nil {
		panic(err) // documented never to fail
	}
	return b
}
