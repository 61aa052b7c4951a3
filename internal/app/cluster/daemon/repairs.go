package daemon

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
	"github.com/capstan-fs/capstan/internal/base/repairlog"
)

// repairs tells health what was repaired, before a daemon started, in the directories that it depends on.
type repairs struct {
	dirs []string
	host string
	// some is false once the logs are known to be empty. Health then never waits for a disk that hangs.
	some atomic.Bool
}

func (d *Daemon) serveRepairs() error {
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	r := &repairs{host: host}
	dirs := []string{d.dir.Path, d.dir.File("store")}
	if path := d.env.Conf.Path; path != "" {
		dirs = append(dirs, filepath.Dir(path), encryption.PrivateDir(filepath.Dir(path)))
	}
	for _, dir := range dirs {
		if dir, err = fullpath.Of(dir); err != nil {
			return err
		}
		r.dirs = append(r.dirs, dir)
	}
	r.dirs = slices.Compact(r.dirs)
	r.read()
	d.admin.Register("repairs", func(json.RawMessage) (any, error) {
		if !r.some.Load() {
			return []health.Repair{}, nil
		}
		return r.read(), nil // another daemon of the host may have cleared them
	})
	d.admin.Register("clear-repairs", func(json.RawMessage) (any, error) { return r.clear() })
	return nil
}

func (r *repairs) read() []health.Repair {
	all := []health.Repair{}
	for _, dir := range r.dirs {
		lines, err := repairlog.Read(dir)
		if err != nil && !errors.Is(err, os.ErrPermission) {
			lines = []string{err.Error()}
		}
		for _, line := range lines {
			all = append(all, health.Repair{Host: r.host, Dir: dir, What: line})
		}
	}
	r.some.Store(len(all) > 0)
	return all
}

// clearedRepairs answers the admin command "clear-repairs".
type clearedRepairs struct {
	Deleted []string `json:"deleted"`
}

func (r *repairs) clear() (clearedRepairs, error) {
	reply := clearedRepairs{Deleted: []string{}}
	for _, dir := range r.dirs {
		deleted, err := repairlog.Clear(dir)
		reply.Deleted = append(reply.Deleted, deleted...)
		if err != nil {
			return reply, err
		}
	}
	return reply, nil
}
