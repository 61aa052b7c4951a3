package store

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

const (
	sweepInterval = time.Hour
	maxStrays     = 1024
)

// stray is a temporary name that a listing has passed, and that no record may lead to: its gateway died.
type stray struct {
	dir  wire.Ino
	name string
}

func (s *Store) noteStray(dir wire.Ino, name string) {
	if !validID(strings.TrimPrefix(name, TempPrefix)) || client.InSnapshot(dir) {
		return
	}
	select {
	case s.strays <- stray{dir, name}:
	default: // a later listing notes it again
	}
}

// SweepUntil removes abandoned uploads every hour, until ctx ends. All gateways may do so.
func (s *Store) SweepUntil(ctx context.Context) {
	for !s.session.ReadOnly {
		now, err := s.session.ClusterTime(ctx)
		if err == nil {
			err = s.Sweep(ctx, now.Add(-registry.UploadLifetime))
		}
		if err != nil && ctx.Err() == nil {
			s.log.Warn().Err(err).Msg("cannot remove abandoned uploads")
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(sweepInterval):
		}
	}
}

// Sweep removes the uploads that began before a time.
func (s *Store) Sweep(ctx context.Context, before time.Time) error {
	users, err := s.uploaders()
	failures := []error{err}
	for _, uid := range users {
		uploads := s.uploadsOf(uid)
		names, err := uploads.Names()
		for i := 0; i < len(names) && ctx.Err() == nil; i++ {
			if failure := s.expire(uploads, names[i], before); err == nil && !errors.Is(failure, registry.ErrNotFound) {
				err = failure
			}
		}
		failures = append(failures, err)
	}
	for range len(s.strays) {
		select {
		case found := <-s.strays:
			failures = append(failures, s.asRoot(func(c *vfs.Call) error { return s.expireStray(c, found, before) }))
		default:
		}
	}
	return errors.Join(failures...)
}

func (s *Store) asRoot(op func(*vfs.Call) error) error {
	c, err := s.session.BeginAs("s3 sweep", perm.Assumed(0, 0))
	if err != nil {
		return err
	}
	defer c.End()
	return unlessGone(op(c))
}

func unlessGone(err error) error {
	if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ESTALE) {
		return nil
	}
	return err
}

// removeStaging finds the staging directory by its number, since its bucket or its parents may have moved.
func (s *Store) removeStaging(info UploadInfo) error {
	return s.asRoot(func(c *vfs.Call) error {
		parent, err := c.Client.Lookup(c.K, info.Staging, "..")
		c.Hold(parent)
		if err != nil {
			return err
		}
		return removeTemporary(c, vfs.NewRoot(parent.Ino), TempPrefix+info.ID)
	})
}

func (s *Store) expire(uploads registry.Table[UploadInfo], name string, before time.Time) error {
	info, err := uploads.Get(name)
	if err != nil || !info.Initiated.Before(before) {
		return err
	}
	if err := s.removeStaging(info); err != nil {
		return fmt.Errorf("upload %s: %w", name, err)
	}
	if err := uploads.Remove(name); err != nil {
		return err
	}
	s.expired.Add(1)
	s.log.Info().Str("bucket", info.Bucket).Str("key", info.Key).Time("initiated", info.Initiated).Msg("removed an abandoned upload")
	return nil
}

func (s *Store) expireStray(c *vfs.Call, found stray, before time.Time) error {
	parent, err := c.Client.Lookup(c.K, found.dir, ".")
	c.Hold(parent)
	if err != nil {
		return err
	}
	dir := vfs.NewRoot(parent.Ino)
	n, err := c.Existing(vfs.Place{Dir: dir, Name: found.name})
	if err != nil {
		return err
	}
	d, err := c.Client.Describe(c.K, n.Ino)
	if err != nil || !timeOf(d.Ctime).Before(before) {
		return err
	}
	if err := removeTemporary(c, dir, found.name); err != nil {
		return err
	}
	if stays, err := c.Lookup(vfs.Place{Dir: dir, Name: found.name}); stays != nil || err != nil {
		return err
	}
	s.expired.Add(1)
	s.log.Info().Stringer("directory", found.dir).Str("name", found.name).Msg("removed an abandoned upload")
	return nil
}

// removeTemporary removes a draft or a staging directory. In a directory it removes only the
// gateway's names: a user may have given somebody else's directory a temporary name.
func removeTemporary(c *vfs.Call, parent *vfs.Node, name string) error {
	const tries = 4 // parts may still arrive
	var err error
	for range tries {
		var n *vfs.Node
		if n, err = c.Lookup(vfs.Place{Dir: parent, Name: name}); n == nil {
			break
		}
		if n.IsDir() {
			err = emptyStaging(c, n)
		}
		if err == nil {
			err = c.MayRemove(parent.Ino, n.Ino)
		}
		if err == nil {
			err = c.Client.RemoveIf(c.K, client.ExpectedName{Dir: parent.Ino, Name: name, Ino: &n.Ino}, n.IsDir())
		}
		if !errors.Is(err, syscall.ENOTEMPTY) {
			break
		}
	}
	if errors.Is(err, syscall.ENOTEMPTY) { // it stays, with what is not the gateway's
		return nil
	}
	return unlessGone(err)
}

func emptyStaging(c *vfs.Call, dir *vfs.Node) error {
	if err := c.MayChange(dir); err != nil {
		return err
	}
	var names []string
	err := c.EachEntry(dir.Ino, func(e client.DirEntry) {
		if strings.HasPrefix(e.Name, TempPrefix) && len(names) < 4*MaxParts {
			names = append(names, e.Name)
		}
	})
	if err != nil {
		return err
	}
	return inParallel(len(names), func(i int) error {
		return c.Step(func(c *vfs.Call) error { return unlessGone(c.Client.Unlink(c.K, dir.Ino, names[i])) })
	})
}

func (s *Store) warnIf(err error, info UploadInfo) {
	if err != nil {
		s.log.Warn().Err(err).Str("bucket", info.Bucket).Str("key", info.Key).Msg("cannot remove what is left of an upload")
	}
}
