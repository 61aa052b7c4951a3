package store

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// The xattrs of the gateway. docs/formats.md describes them.
const (
	objectXattr = "user.s3"
	tagsXattr   = "user.s3.tags"
	partXattr   = "user.s3.part"
	strideXattr = "user.s3.stride"
	firstXattr  = "user.s3.first"
)

// Meta is what an upload says about its object.
type Meta struct {
	Headers map[string]string `json:"headers,omitempty"` // such as Content-Type
	User    map[string]string `json:"user,omitempty"`    // x-amz-meta-*, without that prefix
}

// valid reports whether all of m survives JSON and can stand in an HTTP header.
func (m Meta) valid() bool {
	isControl := func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }
	for _, pairs := range []map[string]string{m.Headers, m.User} {
		for name, value := range pairs {
			if !utf8.ValidString(name) || !utf8.ValidString(value) || strings.ContainsFunc(name+value, isControl) ||
				strings.ContainsAny(name, " \t:") {
				return false
			}
		}
	}
	return true
}

// Checksum is one of S3's additional checksums. The store only keeps it.
type Checksum struct {
	Algorithm string `json:"algorithm,omitempty"`
	Type      string `json:"type,omitempty"`
	Value     string `json:"value,omitempty"`
}

// Run is a number of consecutive parts of one size.
type Run struct {
	Size  int64 `json:"size"`
	Count int32 `json:"count"`
}

// stamp identifies the contents of a file (GW4). See wire.Contents.
type stamp struct {
	Ino     wire.Ino `json:"ino"`
	Size    uint64   `json:"size"`
	Sec     int64    `json:"sec"`
	Nsec    uint32   `json:"nsec"`
	TimeSeq uint32   `json:"time_seq"`
}

func stampOf(d client.Description) stamp {
	return stamp{Ino: d.Ino, Size: d.Size, Sec: d.Mtime.Sec, Nsec: d.Mtime.Nsec, TimeSeq: d.TimeSeq}
}

// outdatedBy reports whether a file that had s may have other contents, now that it has the stamp now.
// A mirror, a clone and cp -a keep the size and mtime in another inode. The record of a directory has
// no stamp, nor has metadata that version 0.4.0 added to a file from a mount.
func (s stamp) outdatedBy(now stamp) bool {
	if s == (stamp{}) {
		return false
	}
	if s.Ino != now.Ino {
		s.Ino, s.TimeSeq = now.Ino, now.TimeSeq
	}
	return s != now
}

// content is what holds only for the contents that an upload wrote.
type content struct {
	Stamp    stamp    `json:"stamp"`
	ETag     string   `json:"etag"`
	Checksum Checksum `json:"checksum,omitzero"`
	Parts    []Run    `json:"parts,omitempty"`
	PartSums []string `json:"part_checksums,omitempty"`
	Upload   string   `json:"upload,omitempty"` // the id of the multipart upload
}

// record is the value of objectXattr.
type record struct {
	Meta
	Content content `json:"content,omitzero"`
	// Marker says that a directory was uploaded as a key.
	Marker bool `json:"marker,omitempty"`
}

var (
	validETag     = regexp.MustCompile(`^[0-9a-f]{32}(-[0-9]{1,5})?$`).MatchString
	validChecksum = regexp.MustCompile(`^[0-9A-Za-z+/=_-]{0,128}$`).MatchString
)

// recordOf ignores a record of earlier contents, since sync tools keep times and digests in its metadata.
// It also ignores one that no gateway would write: users can set the xattr through a mount.
func recordOf(d client.Description) record {
	var r record
	if !decodeXattr(d, objectXattr, &r) || !r.valid() || r.Content.Stamp.outdatedBy(stampOf(d)) {
		return record{}
	}
	sum := r.Content.Checksum
	if r.Content.Stamp != stampOf(d) || !validETag(r.Content.ETag) || !validChecksum(sum.Algorithm+sum.Type+sum.Value) {
		r.Content = content{}
	}
	if !coversExactly(r.Content.Parts, d.Size) {
		r.Content.Parts = nil
	}
	if slices.ContainsFunc(r.Content.PartSums, func(value string) bool { return !validChecksum(value) }) {
		r.Content.PartSums = nil
	}
	return r
}

func coversExactly(runs []Run, size uint64) bool {
	var total uint64
	left := int32(MaxParts)
	for _, run := range runs {
		if run.Size < 0 || run.Size > MaxPartBytes || run.Count < 1 || run.Count > left {
			return false
		}
		left -= run.Count
		total += uint64(run.Size) * uint64(run.Count)
	}
	return total == size
}

func decodeXattr[T any](d client.Description, name string, into *T) bool {
	value, found := xattr.Get(d.Xattrs, name)
	return found && json.Unmarshal(value, into) == nil
}

func setXattr[T any](b *Bucket, ino wire.Ino, name string, value T, flags uint32) error {
	encoded, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return b.c.Client.Setxattr(b.c.K, ino, name, encoded, flags)
}
