// Package auditlog defines the records and objects of the audit log. Each rank appends to its own log,
// which is a head object and a range of numbered chunks. See docs/formats.md.
package auditlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// Xattr marks the root of an audited tree. As a virtual xattr it reads as one of the values below.
const Xattr = "ceph.dir.audit"

// Values of Xattr.
const (
	Off       = "0"
	On        = "1"
	Inherited = "inherited"
)

// Marker is an object that exists once any directory has been audited. Its omap lists them.
const Marker = "audit"

// HeadObject names the object with a rank's Head.
func HeadObject(rank wire.Rank) string { return fmt.Sprintf("%s.%d.head", Marker, rank) }

// ChunkObject names an object with a rank's records.
func ChunkObject(rank wire.Rank, chunk uint64) string {
	return fmt.Sprintf("%s.%d.%08x", Marker, rank, chunk)
}

// IsObject reports whether an object of the metadata pool belongs to the audit log.
func IsObject(name string) bool { return name == Marker || strings.HasPrefix(name, Marker+".") }

// Limits of the objects.
const (
	MaxHeadBytes   = 64
	MaxChunkBytes  = 2 << 20 // before its last record
	MaxRecordBytes = 64 << 10
)

// Head says which chunks have a rank's records.
type Head struct {
	First, Last uint64
	Length      uint64 // of the last chunk; what follows there is to be overwritten
	Position    uint64 // of the last record
}

// Record is one change.
type Record struct {
	Position uint64 // in the rank's journal
	// Count is the number of the rank's records so far. Where it jumps, some were dropped.
	Count uint64
	// Uncertain records are not counted. The rank did not know whether an ancestor is audited.
	Uncertain bool

	Time   wire.Time
	Action string
	Detail string // such as the new mode
	Ino    wire.Ino
	At, To Place    // To is the new name of a rename
	Victim wire.Ino // that the rename has replaced

	UID, PID       uint32
	Host, Job, Key string
}

// Place is a name. The number of its directory still holds after that is renamed.
type Place struct {
	Dir  wire.Ino
	Path string
}

// Actions.
const (
	Delete   = "delete"
	Rename   = "rename"
	Exchange = "exchange"
	Chmod    = "chmod"
	Chown    = "chown"
	SetACL   = "setfacl"
	SetFlags = "chattr"
	Switch   = "audit"
	Truncate = "truncate"
	// DeleteSnapshot has the snapshot's root as its place, and its name as the detail.
	DeleteSnapshot = "rmsnap"
)

// Append adds a record, with its length before it.
func Append(b []byte, r *Record) []byte {
	start := len(b)
	b, _ = wire.Append(append(b, 0, 0, 0, 0), r) // it never fails
	binary.LittleEndian.PutUint32(b[start:], uint32(len(b)-start-4))
	return b
}

// Next decodes the first record, and returns its encoded size.
func Next(b []byte) (r Record, size int, err error) {
	if len(b) < 4 || uint64(len(b)-4) < uint64(binary.LittleEndian.Uint32(b)) {
		return r, 0, errors.New("an audit record is incomplete")
	}
	size = 4 + int(binary.LittleEndian.Uint32(b))
	if err := wire.Unmarshal(b[4:size], &r); err != nil {
		return r, 0, fmt.Errorf("audit record: %w", err)
	}
	return r, size, nil
}

// Backlog is what a rank has not stored yet.
type Backlog struct {
	Count   uint64 `json:"count"` // as in Record
	Records []byte `json:"records"`
}

// Status is for health and metrics.
type Status struct {
	Count        uint64 `json:"count"`
	BacklogBytes int    `json:"backlog_bytes"`
	Dropped      uint64 `json:"dropped"`           // from a full backlog, since the rank started
	Problem      string `json:"problem,omitempty"` // why the backlog is not being stored
}
