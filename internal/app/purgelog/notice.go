package purgelog

import (
	"context"
	"encoding/json"
	"errors"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

// NoticePrefix precedes the name of a purge in that of an xattr of the purged directory. Anybody who reaches a
// directory may read the xattrs of this namespace, and only root may set them.
const NoticePrefix = userxattr.PurgeNotices

// maxNotice leaves room for the directory's other xattrs.
const maxNotice = 32 << 10

// Notice tells users without a key what a scheduled purge deletes.
type Notice struct {
	Dir           wire.Ino  `json:"dir"`  // a copy of the directory may have the xattr too
	Path          string    `json:"path"` // as the purge was given it
	UnusedSeconds float64   `json:"unused_seconds"`
	Due           time.Time `json:"due"` // the next run begins by then
	Exclude       []string  `json:"exclude,omitempty"`
	// FromRoot is the path from the root of the file system, if that is known. An exclusion may begin with it.
	FromRoot string `json:"from_root,omitempty"`
	// TooManyExclusions says that Exclude was left out.
	TooManyExclusions bool `json:"too_many_exclusions,omitempty"`
}

// Publish sets the notice of a purge that has a record, and completes it from that record.
func Publish(ctx context.Context, s *vfs.Session, name string, n Notice) error {
	return update(ctx, s, name, func(c *vfs.Call, r *Record, _ time.Time) error {
		n.Due = r.Began.Add(time.Duration(r.EverySeconds) * time.Second)
		n.Due = n.Due.Truncate(time.Second).Add(time.Second) // at a quota, the xattr must not grow
		value, err := json.Marshal(n)
		if len(value) > maxNotice {
			n.Exclude = nil
			n.TooManyExclusions = true
			value, err = json.Marshal(n)
		}
		if err != nil {
			return err
		}
		if r.Notice != n.Dir {
			if err := withdraw(c, *r); err != nil {
				return err
			}
		}
		r.Notice = n.Dir
		err = onDir(c, n.Dir, func() error { return c.Client.Setxattr(c.K, n.Dir, NoticePrefix+name, value, 0) })
		if err != nil { // an older notice would tell users that their files are safe
			return errors.Join(err, withdraw(c, *r))
		}
		return nil
	})
}

// withdraw leaves the notice on a directory that chattr has locked, since that must not keep a record alive.
func withdraw(c *vfs.Call, r Record) error {
	if r.Notice == 0 {
		return nil
	}
	err := onDir(c, r.Notice, func() error { return c.Client.Removexattr(c.K, r.Notice, NoticePrefix+r.Name) })
	if errors.Is(err, syscall.ESTALE) || errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ENODATA) ||
		errors.Is(err, syscall.EPERM) {
		return nil
	}
	return err
}

func onDir(c *vfs.Call, dir wire.Ino, change func() error) error {
	e, err := c.Client.Lookup(c.K, dir, ".")
	c.Hold(e)
	if err != nil {
		return err
	}
	return change()
}
