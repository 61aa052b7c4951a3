package registry

import (
	"errors"
	"fmt"
	"net/netip"
	"path"
	"regexp"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// Bucket is a name for a directory.
type Bucket struct {
	Name    string    `json:"name"`
	Path    string    `json:"path"`
	Created time.Time `json:"created"`
	Umask   *Umask    `json:"umask,omitempty"` // nil: that of the gateway's process
}

// UmaskText returns the umask for people.
func (b Bucket) UmaskText() string {
	if b.Umask == nil {
		return "default"
	}
	return b.Umask.String()
}

var bucketName = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$`)

func checkBucketName(name string) error {
	_, notAddress := netip.ParseAddr(name)
	if !bucketName.MatchString(name) || strings.Contains(name, "..") || notAddress == nil {
		return errors.New("a name has 3 to 63 lower-case letters, digits, dots and hyphens, " +
			"begins and ends with a letter or digit, and is no IP address")
	}
	return nil
}

// AddBucket names the directory at dir, a path in the file system. It succeeds if that bucket exists.
func (r *Registry) AddBucket(name, dir string) (Bucket, error) {
	return r.AddBucketWithUmask(name, dir, nil)
}

// AddBucketWithUmask is AddBucket for a bucket that may have a umask of its own.
func (r *Registry) AddBucketWithUmask(name, dir string, umask *Umask) (Bucket, error) {
	b := Bucket{Name: name, Path: path.Clean(dir), Created: now(), Umask: umask}
	err := checkBucketName(name)
	if err == nil {
		err = r.checkDir(b.Path)
	}
	if err == nil {
		err = r.buckets.Add(name, b)
	}
	if errors.Is(err, ErrExists) {
		wanted := b
		b, err = r.Bucket(name)
		if err == nil && b.Path != wanted.Path {
			err = fmt.Errorf("%w, for %s", ErrExists, b.Path)
		} else if err == nil && b.UmaskText() != wanted.UmaskText() {
			err = fmt.Errorf("%w, with another umask (%s): remove it first", ErrExists, b.UmaskText())
		}
	}
	if err != nil {
		return Bucket{}, fmt.Errorf("bucket %q: %w", name, err)
	}
	return b, nil
}

func (r *Registry) checkDir(dir string) error {
	if !path.IsAbs(dir) || !utf8.ValidString(dir) || vfs.CheckPath(dir) != nil {
		return fmt.Errorf("%q is no absolute path in UTF-8", dir)
	}
	if ownrecords.MayBeInTree(dir) {
		return fmt.Errorf("%q cannot be a bucket: %w", dir, ownrecords.ErrReserved)
	}
	c, err := r.session.BeginAs("s3 registry", perm.Assumed(0, 0))
	if err != nil {
		return err
	}
	defer c.End()
	switch _, err := c.ResolveDir(dir); {
	case errors.Is(err, syscall.ELOOP):
		return fmt.Errorf("%s has a symbolic link: give the path without one", dir)
	case errors.Is(err, syscall.ENOENT):
		return fmt.Errorf("%s does not exist: give its path from the root of the file system, without the mount point", dir)
	case err != nil:
		return fmt.Errorf("%s: %w", dir, err)
	}
	return nil
}

// Bucket returns a bucket, or ErrNotFound.
func (r *Registry) Bucket(name string) (Bucket, error) { return r.buckets.Get(name) }

// Buckets returns all buckets, by name.
func (r *Registry) Buckets() ([]Bucket, error) { return r.buckets.All() }

// IsBucket reports whether a bucket shows dir, which has that name in its parent.
func (r *Registry) IsBucket(name string, dir wire.Ino) (bool, error) {
	buckets, err := r.Buckets()
	if err != nil {
		return false, err
	}
	c, err := r.session.BeginAs("s3 registry", perm.Assumed(0, 0))
	if err != nil {
		return false, err
	}
	defer c.End()
	for _, b := range buckets {
		if path.Base(b.Path) != name {
			continue
		}
		switch shown, err := c.ResolveDir(b.Path); {
		case errors.Is(err, syscall.ENOENT), errors.Is(err, syscall.ENOTDIR), errors.Is(err, syscall.ELOOP):
		case err != nil:
			return false, err
		case shown.Ino == dir:
			return true, nil
		}
	}
	return false, nil
}

// RemoveBucket removes the name and returns what it stood for. The files stay.
func (r *Registry) RemoveBucket(name string) (Bucket, error) {
	b, err := r.Bucket(name)
	if err == nil {
		err = r.buckets.Remove(name)
	}
	if err != nil {
		return Bucket{}, fmt.Errorf("bucket %q: %w", name, err)
	}
	return b, nil
}
