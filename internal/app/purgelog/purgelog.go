// Package purgelog records the outcome of each scheduled purge or migration in the file system, where
// `capstan health` finds it from any host. A record is JSON in the xattr user.NAME of the directory /.purges.
package purgelog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/wire"
)

const (
	dirName = ownrecords.Purges
	prefix  = "user."
	// maxText limits the characters of a path or an error, so that the xattrs hold dozens of records.
	maxText = 300
)

var validName = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,64}$`)

// Record is the last run of a purge.
type Record struct {
	Name         string    `json:"-"`
	Path         string    `json:"path"`
	Host         string    `json:"host,omitempty"`
	Notice       wire.Ino  `json:"notice,omitempty"` // the directory that has it
	EverySeconds int64     `json:"every_seconds"`
	Began        time.Time `json:"began"`
	Ended        time.Time `json:"ended,omitzero"`
	Error        string    `json:"error,omitempty"` // while a run goes on, that of the one before
	// Unfinished is when the first of the runs began that have not ended, because they were killed or go on.
	Unfinished time.Time `json:"unfinished,omitzero"`
}

// Problem says what an administrator has to know, or returns "". A run may be late, or take long, by one
// further period.
func (r Record) Problem(now time.Time) string {
	every := time.Duration(r.EverySeconds) * time.Second
	ago := func(t time.Time) string { return units.Interval(now.Sub(t).Round(time.Minute)) }
	switch {
	case r.Error != "":
		return "its last run has failed: " + r.Error
	case !r.Unfinished.IsZero() && now.Sub(r.Unfinished) > 2*every:
		return "no run has ended for " + ago(r.Unfinished)
	case r.Unfinished.IsZero() && now.Sub(r.Ended) > 2*every:
		return "it has not run for " + ago(r.Ended)
	}
	return ""
}

// MigrationPrefix precedes the name of a migration in that of its record. No name of a purge has a colon.
const MigrationPrefix = "migrate:"

// CheckName refuses what cannot name a record.
func CheckName(name string) error {
	if !validName.MatchString(name) {
		return fmt.Errorf("%q is no name for a record: use up to 64 letters, digits, dots, hyphens and underscores", name)
	}
	return nil
}

// Begin records the start of a run.
func Begin(ctx context.Context, s *vfs.Session, name, path string, every time.Duration) error {
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	return update(ctx, s, name, func(_ *vfs.Call, r *Record, now time.Time) error {
		r.Host = host
		r.Path = fmt.Sprintf("%.*s", maxText, path)
		r.EverySeconds = int64(every / time.Second)
		r.Began = now
		r.Ended = time.Time{}
		if r.Unfinished.IsZero() {
			r.Unfinished = now
		}
		return nil
	})
}

// End records its outcome, and removes the lists that have been kept long enough.
func End(ctx context.Context, s *vfs.Session, name string, failure error) error {
	return update(ctx, s, name, func(c *vfs.Call, r *Record, now time.Time) error {
		r.Ended = now
		r.Unfinished = time.Time{}
		r.Error = ""
		if failure != nil {
			r.Error = fmt.Sprintf("%.*s", maxText, failure.Error())
		}
		dir, err := open(c, false)
		if err != nil {
			return err
		}
		return expireLists(c, dir, now)
	})
}

func update(ctx context.Context, s *vfs.Session, name string, change func(*vfs.Call, *Record, time.Time) error) error {
	now, err := s.ClusterTime(ctx)
	if err != nil {
		return err
	}
	return s.Do("purge record", func(c *vfs.Call) error {
		dir, err := open(c, true)
		if err != nil {
			return err
		}
		r, err := read(c, dir, name)
		if err != nil && !errors.Is(err, syscall.ENODATA) {
			return err
		}
		if err := change(c, &r, now.UTC()); err != nil {
			return err
		}
		value, err := json.Marshal(r)
		if err != nil {
			return err
		}
		return c.Client.Setxattr(c.K, dir, prefix+name, value, 0)
	})
}

func open(c *vfs.Call, create bool) (wire.Ino, error) {
	if create && c.RootPath != "/" {
		return 0, fmt.Errorf("the key reaches only %s, and records are kept in /%s", c.RootPath, dirName)
	}
	dir, err := c.RecordsDir(dirName, create)
	if err != nil {
		return 0, err
	}
	return dir.Ino, nil
}

// read makes a damaged record one of a failed run, which the next run replaces.
func read(c *vfs.Call, dir wire.Ino, name string) (Record, error) {
	r := Record{Name: name}
	value, err := c.Client.Getxattr(c.K, dir, prefix+name)
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(value, &r); err != nil {
		return Record{Name: name, Error: "its record cannot be read: " + err.Error()}, nil
	}
	return r, nil
}

// List returns all records.
func List(s *vfs.Session) (records []Record, _ error) {
	err := s.Do("purge records", func(c *vfs.Call) error {
		dir, err := open(c, false)
		if err != nil {
			return err
		}
		names, err := c.Client.Listxattr(c.K, dir)
		for xattr := range strings.SplitSeq(string(names), "\x00") {
			name, isRecord := strings.CutPrefix(xattr, prefix)
			if !isRecord {
				continue
			}
			if r, err := read(c, dir, name); err == nil {
				records = append(records, r)
			} else if !errors.Is(err, syscall.ENODATA) {
				return err
			}
		}
		return err
	})
	if errors.Is(err, syscall.ENOENT) || errors.Is(err, ownrecords.ErrUntrusted) { // health reports the latter by itself
		return nil, nil
	}
	return records, err
}

// Forget removes a record, and the notice of its purge.
func Forget(s *vfs.Session, name string) error {
	err := s.Do("purge record", func(c *vfs.Call) error {
		dir, err := open(c, false)
		if err != nil {
			return err
		}
		r, err := read(c, dir, name)
		if err != nil {
			return err
		}
		if err := withdraw(c, r); err != nil {
			return err
		}
		return c.Client.Removexattr(c.K, dir, prefix+name)
	})
	if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ENODATA) {
		return fmt.Errorf("there is no record %q", name)
	}
	return err
}
