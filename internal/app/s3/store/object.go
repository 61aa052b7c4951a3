package store

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

const emptyETag = "d41d8cd98f00b204e9800998ecf8427e"

// Object describes a file, or a directory whose key ends in a slash.
type Object struct {
	Key      string
	Size     int64
	Modified time.Time
	ETag     string // without quotes
	UID      uint32
	Meta
	Tags     map[string]string
	Checksum Checksum // zero unless the contents are those of an upload
	Parts    []Run    // likewise, of a multipart upload
	PartSums []string // the values of the parts' checksums, if they were kept

	upload   string
	contents wire.Contents
	audience audience
}

// describe returns ErrNoKey unless n is the object of that key. Of a file that the user may not read,
// it shows only what stat would.
func (b *Bucket) describe(keyText string, n *vfs.Node) (Object, error) {
	wantsDir := keyText[len(keyText)-1] == '/'
	if wantsDir && !n.IsDir() || !wantsDir && n.Type != syscall.S_IFREG {
		return Object{}, ErrNoKey
	}
	d, err := b.c.Client.Describe(b.c.K, n.Ino)
	if err != nil {
		return Object{}, err
	}
	r := recordOf(d)
	// Other directories are only prefixes. Hadoop needs a key to see one that is empty.
	if n.IsDir() && !r.Marker && d.Size > 0 {
		return Object{}, ErrNoKey
	}
	switch err := b.c.May(n.Ino, perm.Read); {
	case errors.Is(err, syscall.EACCES):
		r, d.Xattrs = record{}, nil
	case err != nil:
		return Object{}, err
	}
	return objectOf(keyText, d, r), nil
}

func objectOf(keyText string, d client.Description, r record) Object {
	o := Object{Key: keyText, Size: int64(d.Size), Modified: timeOf(d.Mtime), UID: d.UID, Meta: r.Meta,
		ETag: r.Content.ETag, Checksum: r.Content.Checksum, Parts: r.Content.Parts, upload: r.Content.Upload,
		PartSums: r.Content.PartSums, contents: contentsOf(d), audience: audienceOf(permissionsOf(d))}
	if !decodeXattr(d, tagsXattr, &o.Tags) {
		o.Tags = nil
	}
	switch {
	case d.Mode&syscall.S_IFMT == syscall.S_IFDIR:
		o.Size, o.ETag = 0, emptyETag
	case o.ETag == "":
		o.ETag = derivedETag(stampOf(d))
	}
	return o
}

func contentsOf(d client.Description) wire.Contents {
	return wire.Contents{Size: d.Size, Mtime: d.Mtime, TimeSeq: d.TimeSeq}
}

// timeOf keeps to the years that S3's dates can show.
func timeOf(t wire.Time) time.Time {
	const endOf9999 = 253402300799
	return time.Unix(min(max(t.Sec, 0), endOf9999), int64(t.Nsec)).UTC()
}

// derivedETag reads no data. Its suffix keeps clients from comparing it with an MD5.
func derivedETag(s stamp) string {
	var fields []byte
	for _, n := range [...]uint64{uint64(s.Ino), s.Size, uint64(s.Sec), uint64(s.Nsec), uint64(s.TimeSeq)} {
		fields = binary.BigEndian.AppendUint64(fields, n)
	}
	sum := sha256.Sum256(fields)
	return hex.EncodeToString(sum[:16]) + "-1"
}

// resolve returns the inode of a key, following symbolic links within the bucket.
func (b *Bucket) resolve(keyText string) (*vfs.Node, error) {
	if _, err := parseKey(keyText); errors.Is(err, ErrBadKey) {
		return nil, ErrNoKey
	} else if err != nil {
		return nil, err
	}
	n, err := b.c.Resolve(keyText, true)
	if leadsNowhere(err) {
		return nil, ErrNoKey
	}
	return n, err
}

// Head describes an object that the user may read.
func (b *Bucket) Head(keyText string) (o Object, err error) {
	err = b.attempt(func(b *Bucket) error {
		n, err := b.resolve(keyText)
		if err != nil {
			return err
		}
		if o, err = b.describe(keyText, n); err != nil {
			return err
		}
		return b.c.May(n.Ino, perm.Read)
	})
	return o, err
}

// SetTags replaces the tags of an object.
func (b *Bucket) SetTags(keyText string, tags map[string]string) error {
	return b.amend(keyText, func(b *Bucket, n *vfs.Node) error { return b.setTags(n.Ino, tags) })
}

func (b *Bucket) setTags(ino wire.Ino, tags map[string]string) error {
	if len(tags) > 0 {
		return setXattr(b, ino, tagsXattr, tags, 0)
	}
	if err := b.c.Client.Removexattr(b.c.K, ino, tagsXattr); !errors.Is(err, syscall.ENODATA) {
		return err
	}
	return nil
}

// SetMeta replaces the metadata and tags of an object, if check passes. The data and the ETag stay.
func (b *Bucket) SetMeta(keyText string, meta Meta, tags map[string]string, check func(*Object) error) (o Object, err error) {
	if !meta.valid() {
		return Object{}, ErrBadMetadata
	}
	err = b.amend(keyText, func(b *Bucket, n *vfs.Node) error {
		d, err := b.c.Client.Describe(b.c.K, n.Ino)
		if err != nil {
			return err
		}
		r := recordOf(d)
		o = objectOf(keyText, d, r)
		if check != nil {
			if err := check(&o); err != nil {
				return err
			}
		}
		o.Meta, o.Tags = meta, tags
		r.Meta = meta
		if !n.IsDir() {
			r.Content.Stamp = stampOf(d)
		}
		if err := setXattr(b, n.Ino, objectXattr, r, 0); err != nil {
			return err
		}
		return b.setTags(n.Ino, tags)
	})
	return o, err
}

// amend runs a durable change of an object's xattrs.
func (b *Bucket) amend(keyText string, change func(*Bucket, *vfs.Node) error) error {
	return b.attempt(func(b *Bucket) error {
		n, err := b.resolve(keyText)
		if err != nil {
			return err
		}
		if _, err := b.describe(keyText, n); err != nil {
			return err
		}
		if err := b.mayAmend(n); err != nil {
			return err
		}
		if err := b.stillWanted(); err != nil {
			return err
		}
		if err := change(b, n); err != nil {
			return err
		}
		return b.sync()
	})
}

// mayAmend applies the rules of xattr(7) for reading and writing user attributes.
func (b *Bucket) mayAmend(n *vfs.Node) error {
	if err := b.writable(n); err != nil {
		return err
	}
	f, err := b.c.Permissions(n.Ino)
	if err != nil {
		return err
	}
	if n.IsDir() && f.Mode&unix.S_ISVTX != 0 && !b.c.Creds.Owns(f) {
		return syscall.EPERM
	}
	return b.c.May(n.Ino, perm.Read|perm.Write)
}
