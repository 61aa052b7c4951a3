package store

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/base/perm"
)

// This file finds the unfinished uploads that a user may see and abort.

func (s *Store) uploadsOf(uid uint32) registry.Table[UploadInfo] {
	return registry.NewTable[UploadInfo](s.Registry, registry.UploadsTable, strconv.FormatUint(uint64(uid), 10))
}

// uploaders returns the users who have ever begun an upload.
func (s *Store) uploaders() (uids []uint32, _ error) {
	names, err := registry.NewTable[UploadInfo](s.Registry, registry.UploadsTable).Names()
	for _, name := range names {
		if uid, notNumber := strconv.ParseUint(name, 10, 32); notNumber == nil {
			uids = append(uids, uint32(uid))
		}
	}
	return uids, err
}

// Uploads returns the unfinished uploads to this bucket that the user has begun or pays for, by key
// and then by age.
func (b *Bucket) Uploads() (list []UploadInfo, _ error) {
	uids, err := b.store.uploaders()
	if err != nil {
		return nil, err
	}
	for _, uid := range uids {
		if list, err = b.appendUploads(list, uid); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(list, func(x, y UploadInfo) int { return cmp.Or(strings.Compare(x.Key, y.Key), strings.Compare(x.ID, y.ID)) })
	return list, nil
}

func (b *Bucket) appendUploads(list []UploadInfo, uid uint32) ([]UploadInfo, error) {
	names, err := b.store.uploadsOf(uid).Names()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		id, ours := strings.CutPrefix(name, b.name+".")
		if !ours || !validID(id) {
			continue
		}
		info, err := b.uploadOf(uid, id)
		if errors.Is(err, ErrNoUpload) {
			continue
		}
		if err != nil {
			return nil, err
		}
		info.Meta, info.Tags = Meta{}, nil // they may be large, and no listing shows them
		list = append(list, info)
	}
	return list, nil
}

func (b *Bucket) findUpload(id string) (UploadInfo, error) {
	if info, err := b.uploadOf(b.c.Creds.UID, id); !errors.Is(err, ErrNoUpload) {
		return info, err
	}
	uids, err := b.store.uploaders()
	if err != nil {
		return UploadInfo{}, err
	}
	for _, uid := range uids {
		if info, err := b.uploadOf(uid, id); !errors.Is(err, ErrNoUpload) {
			return info, err
		}
	}
	return UploadInfo{}, ErrNoUpload
}

// uploadOf returns ErrNoUpload also for an upload that the request's user may not see.
func (b *Bucket) uploadOf(uid uint32, id string) (UploadInfo, error) {
	info, err := b.store.uploadsOf(uid).Get(UploadInfo{Bucket: b.name, ID: id}.recordName())
	if errors.Is(err, registry.ErrNotFound) {
		return UploadInfo{}, ErrNoUpload
	}
	info.UID = uid
	if err != nil || uid == b.c.Creds.UID || b.c.Creds.Capable(unix.CAP_FOWNER) {
		return info, err
	}
	err = b.attempt(func(b *Bucket) error { return b.checkPays(info) })
	if errors.Is(err, syscall.EACCES) || errors.Is(err, ErrParentIsFile) {
		return UploadInfo{}, ErrNoUpload
	}
	return info, err
}

// checkPays returns EACCES unless the user owns a directory of the bucket above the upload's data.
// The user must also be able to list the way there, since the key shows its names.
func (b *Bucket) checkPays(info UploadInfo) error {
	k, err := parseKey(info.Key)
	if err != nil {
		return err
	}
	dir, _, err := b.descend(info.aboveStaging(k))
	if err != nil {
		return err
	}
	for owns := false; ; dir = dir.Parent() {
		f, err := b.c.Permissions(dir.Ino)
		if err != nil {
			return err
		}
		owns = owns || b.c.Creds.Owns(f)
		isTop := dir.Parent() == dir
		if !b.c.Creds.May(perm.Read, f) || isTop && !owns {
			return syscall.EACCES
		}
		if isTop {
			return nil
		}
	}
}
