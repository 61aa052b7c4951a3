package attach

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/wire"
)

const closeTimeout = 20 * time.Second

// session works on directories by path.
type session struct {
	fs     *client.Client
	caller *client.Caller
}

// withSession runs f and makes its changes durable. The session lasts no longer, because the caps
// of a killed driver would block its successor until they expire.
func (r *Registry) withSession(ctx context.Context, f func(session) error) error {
	fs, mons, err := mount.DialClient(ctx, r.env, "csi")
	if err != nil {
		return err
	}
	defer mons.Close()
	err = f(session{fs, &client.Caller{Cancel: ctx.Done(), Killed: func(uint32) bool { return true }}})
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	return errors.Join(err, fs.Sync(ctx), fs.Close(ctx))
}

// walk returns a directory of records, and checks each directory on the way.
func (s session) walk(dir string, create bool) (ino wire.Ino, err error) {
	parent := s.fs.Root()
	if above := path.Dir(dir); above != "." {
		if parent, err = s.walk(above, create); err != nil {
			return 0, err
		}
	}
	ino, err = s.record(parent, dir, syscall.S_IFDIR)
	if !create || !errors.Is(err, syscall.ENOENT) {
		return ino, err
	}
	_, err = s.fs.Mknod(s.caller, parent, path.Base(dir), client.Make{Mode: syscall.S_IFDIR | 0o700})
	if err != nil && !errors.Is(err, syscall.EEXIST) {
		return 0, fmt.Errorf("create /%s: %w", dir, err)
	}
	return s.record(parent, dir, syscall.S_IFDIR)
}

// record looks up the last name of fromRoot in its parent, and applies ownrecords.Check.
func (s session) record(parent wire.Ino, fromRoot string, fileType uint32) (wire.Ino, error) {
	e, err := s.fs.Lookup(s.caller, parent, path.Base(fromRoot))
	if err != nil {
		return 0, fmt.Errorf("/%s: %w", fromRoot, err)
	}
	f, err := s.fs.Permissions(s.caller, e.Ino)
	if err != nil {
		return 0, fmt.Errorf("/%s: %w", fromRoot, err)
	}
	return e.Ino, ownrecords.Check(fromRoot, f, fileType)
}

func (s session) mkdirAll(dir string) error {
	_, err := s.walk(dir, true)
	return err
}

func (s session) rmdir(dir string) error {
	parent, err := s.walk(path.Dir(dir), false)
	if err == nil {
		err = s.fs.Rmdir(s.caller, parent, path.Base(dir))
	}
	return ignoreAbsent(err)
}

func (s session) list(dir string) (names []string, err error) {
	ino, err := s.walk(dir, false)
	if err != nil {
		return nil, ignoreAbsent(err)
	}
	f, err := s.fs.Open(s.caller, ino, syscall.O_RDONLY, false)
	if err != nil {
		return nil, err
	}
	defer s.fs.Release(f)
	var cookie uint64
	for more := true; more && err == nil; {
		more = false
		err = s.fs.Readdir(s.caller, f, cookie, func(e *client.DirEntry) bool {
			cookie, more = e.Cookie, true
			if e.Name != "." && e.Name != ".." {
				names = append(names, e.Name)
			}
			return true
		})
	}
	slices.Sort(names)
	return names, err
}

func ignoreAbsent(err error) error {
	if errors.Is(err, syscall.ENOENT) {
		return nil
	}
	return err
}
