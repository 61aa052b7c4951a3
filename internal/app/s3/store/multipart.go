package store

import (
	"cmp"
	"errors"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

// Limits of multipart uploads.
const (
	MaxParts     = 10_000
	MinPartBytes = 5 << 20 // except for the last
	MaxPartBytes = 5 << 30
	maxUploads   = 50_000 // unfinished, of one user
)

// The names in the staging directory of an upload.
const (
	dataName   = TempPrefix + "data"
	partPrefix = TempPrefix + "part."
)

// UploadInfo is the registry's record of an unfinished multipart upload. The data is in a staging
// directory as near to the key as possible, where it counts toward the same quotas (GW6).
type UploadInfo struct {
	ID        string            `json:"id"`
	Bucket    string            `json:"bucket"`
	Key       string            `json:"key"`
	Initiated time.Time         `json:"initiated"`
	Meta      Meta              `json:"meta"`
	Tags      map[string]string `json:"tags,omitempty"`
	Checksum  Checksum          `json:"checksum,omitzero"` // without a value
	Depth     int               `json:"depth"`             // of the key's directories, how many lie above the staging directory
	Staging   wire.Ino          `json:"staging"`
	UID       uint32            `json:"-"` // who began it; the name of the record's table
}

func (u UploadInfo) recordName() string { return u.Bucket + "." + u.ID }

// aboveStaging returns the directories of the upload's key that lead to its staging directory.
func (u UploadInfo) aboveStaging(k key) []string { return k.dirs[:min(max(u.Depth, 0), len(k.dirs))] }

// BeginUpload starts a multipart upload and returns its id.
func (b *Bucket) BeginUpload(keyText string, meta Meta, tags map[string]string, sum Checksum) (string, error) {
	k, err := parseNewKey(keyText)
	switch {
	case err != nil:
		return "", err
	case k.isDir():
		return "", ErrDirWithData
	case !meta.valid():
		return "", ErrBadMetadata
	}
	uploads := b.store.uploadsOf(b.c.Creds.UID)
	if open, err := uploads.Len(); err != nil || open >= maxUploads {
		return "", cmp.Or(err, ErrManyUploads)
	}
	info := UploadInfo{ID: newID(), Bucket: b.name, Key: keyText, Initiated: time.Now().UTC(), Meta: meta, Tags: tags, Checksum: sum}
	var parent *vfs.Node
	err = retry(func() error {
		if err := b.mayPut(k, nil); err != nil {
			return err
		}
		dir, missing, err := b.descend(k.dirs)
		if err != nil {
			return err
		}
		staging, err := b.mkdir(dir, TempPrefix+info.ID, 0o700)
		if err == nil {
			parent, info.Depth, info.Staging = dir, len(k.dirs)-len(missing), staging.Ino
		}
		return err
	})
	if err != nil {
		return "", err
	}
	err = b.createData(info.Staging)
	if err == nil {
		err = uploads.Add(info.recordName(), info)
	}
	if err != nil {
		b.store.warnIf(removeTemporary(b.c, parent, TempPrefix+info.ID), info)
		return "", err
	}
	return info.ID, b.sync()
}

func (b *Bucket) createData(staging wire.Ino) error {
	e, f, err := b.c.Client.Create(b.c.K, staging, dataName, fileMode, b.umask, createFlags)
	b.c.Hold(e)
	if err == nil {
		b.c.Client.Release(f)
	}
	return err
}

// Upload is a multipart upload during one request.
type Upload struct {
	UploadInfo
	b       *Bucket
	key     key
	parent  *vfs.Node
	staging *vfs.Node // nil if it has been moved or removed
}

// Upload finds one of those that Uploads lists. If another user began it, it can only be aborted.
func (b *Bucket) Upload(keyText, id string) (*Upload, error) {
	if !validID(id) {
		return nil, ErrNoUpload
	}
	info, err := b.findUpload(id)
	if err == nil && info.Key != keyText {
		return nil, ErrNoUpload
	}
	if err != nil {
		return nil, err
	}
	u := &Upload{UploadInfo: info, b: b}
	if u.key, err = parseNewKey(keyText); err != nil {
		return nil, err
	}
	parent, staging, err := b.entry(info.aboveStaging(u.key), TempPrefix+id)
	if err != nil && !errors.Is(err, ErrParentIsFile) {
		return nil, noUpload(err)
	}
	if staging != nil && staging.Ino == info.Staging { // whoever may write to the parent could plant another
		u.parent, u.staging = parent, staging
	}
	return u, nil
}

// noUpload is for an error in the staging directory, which an abort may have removed.
func noUpload(err error) error {
	if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ESTALE) || errors.Is(err, errRaced) {
		return ErrNoUpload
	}
	return err
}

func (u *Upload) mayContinue() error {
	switch {
	case u.UID != u.b.c.Creds.UID:
		return syscall.EACCES
	case u.staging == nil:
		return ErrNoUpload
	}
	return nil
}

// file returns a regular file of the staging directory, or nil.
func (u *Upload) file(c *vfs.Call, name string) (*vfs.Node, error) {
	if err := u.mayContinue(); err != nil {
		return nil, err
	}
	if err := c.May(u.staging.Ino, vfs.Search); err != nil {
		return nil, noUpload(err)
	}
	n, err := c.Lookup(vfs.Place{Dir: u.staging, Name: name})
	if n == nil || n.Type != syscall.S_IFREG {
		return nil, noUpload(err)
	}
	return n, nil
}

// Abort removes the upload durably.
func (u *Upload) Abort() error {
	var err error
	switch {
	case u.b.c.ReadOnly:
		err = syscall.EROFS
	case u.mayContinue() == nil:
		err = removeTemporary(u.b.c, u.parent, TempPrefix+u.ID)
	default:
		err = u.b.store.removeStaging(u.UploadInfo)
	}
	if err != nil {
		return err
	}
	if err := u.b.store.uploadsOf(u.UID).Remove(u.recordName()); err != nil && !errors.Is(err, registry.ErrNotFound) {
		return err
	}
	return u.b.sync()
}
