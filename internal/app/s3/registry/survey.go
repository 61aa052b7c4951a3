package registry

import (
	"errors"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/perm"
)

// BucketNames returns those of all buckets, sorted.
func (r *Registry) BucketNames() ([]string, error) { return r.buckets.Names() }

// Problem says why gateways answer NoSuchBucket for a bucket that exists, or is empty.
func (r *Registry) Problem(b Bucket) (string, error) {
	c, err := r.session.BeginAs("s3 registry", perm.Assumed(0, 0))
	if err != nil {
		return "", err
	}
	defer c.End()
	_, err = c.ResolveDir(b.Path)
	switch {
	case errors.Is(err, syscall.ELOOP):
		return "its path has a symbolic link", nil
	case errors.Is(notFound(err), ErrNotFound) || errors.Is(err, syscall.ENOTDIR):
		return "its directory is gone", nil
	}
	return "", err
}
