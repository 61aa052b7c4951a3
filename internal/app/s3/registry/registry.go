// Package registry keeps the buckets and access keys of the S3 gateway, as files below /.s3 that
// only root can reach. All gateways read them for each request, from their coherent caches, so a
// change holds everywhere when it returns.
package registry

import (
	"errors"
	"path"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/internal/base/perm"
)

// Dir is the registry's name in the root directory of a session.
const Dir = ownrecords.S3

// Errors that callers act on.
var (
	ErrNotFound = errors.New("it does not exist")
	ErrExists   = errors.New("it exists already")
	// ErrUntrusted means that somebody other than root could have written or read a record.
	ErrUntrusted = ownrecords.ErrUntrusted
)

// Registry is that of one file system, or of the tree to which the session's key is limited.
type Registry struct {
	session *vfs.Session
	keys    Table[Key]
	buckets Table[Bucket]
}

// Open checks that the session may act as root and that an existing registry can be trusted.
func Open(s *vfs.Session) (*Registry, error) {
	if s.Client.SquashesRoot() {
		return nil, errors.New("this key maps root to nobody, but the S3 gateway must act as root and as every user")
	}
	r := &Registry{session: s}
	r.keys = NewTable[Key](r, "keys")
	r.buckets = NewTable[Bucket](r, "buckets")
	err := r.in(nil, false, func(*vfs.Call, *vfs.Node) error { return nil })
	if err != nil && !errors.Is(err, ErrNotFound) {
		return nil, err
	}
	return r, nil
}

// Check fails or waits if keys and buckets cannot be looked up, as every request would.
func (r *Registry) Check() error {
	if _, err := r.keys.Len(); err != nil {
		return err
	}
	_, err := r.buckets.Len()
	return err
}

// in runs op as root in a directory of the registry.
func (r *Registry) in(names []string, create bool, op func(*vfs.Call, *vfs.Node) error) error {
	c, err := r.session.BeginAs("s3 registry", perm.Assumed(0, 0))
	if err != nil {
		return err
	}
	defer c.End()
	dir, err := c.RecordsDir(path.Join(Dir, path.Join(names...)), create)
	if err != nil {
		return notFound(err)
	}
	return op(c, dir)
}

func notFound(err error) error {
	if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ESTALE) {
		return ErrNotFound
	}
	return err
}
