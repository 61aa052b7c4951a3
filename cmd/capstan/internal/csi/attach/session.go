package attach

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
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

func (s session) walk(dir string, create bool) (wire.Ino, error) {
	ino := s.fs.Root()
	for name := range strings.SplitSeq(dir, "/") {
		e, err := s.fs.Lookup(s.caller, ino, name)
		if create && errors.Is(err, syscall.ENOENT) {
			e, err = s.fs.Mknod(s.caller, ino, name, client.Make{Mode: syscall.S_IFDIR | 0o700})
		}
		if errors.Is(err, syscall.EEXIST) {
			e, err = s.fs.Lookup(s.caller, ino, name)
		}
		if err != nil {
			return 0, fmt.Errorf("/%s: %w", dir, err)
		}
		ino = e.Ino
	}
	return ino, nil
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
