package csi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
)

const (
	recordFile   = "volume.json"
	recordFormat = 1
)

// records is a directory with a subdirectory for each staged volume.
type records string

// record is what a node intends for one volume. The mount table says how much of it is done.
type record struct {
	id, dir string

	Format  int                `json:"format"`
	Staging string             `json:"staging"`
	Options []string           `json:"options"`
	Build   string             `json:"build"`   // of the program that serves the mount
	Targets map[string]uintptr `json:"targets"` // with their mount(2) flags
	OnePod  bool               `json:"one_pod"` // the target admits no second one

	GivenCA string `json:"given_ca,omitempty"` // the fingerprint of the CA with which its key came
}

func (rs records) ids() ([]string, error) { return fs.Glob(os.DirFS(string(rs)), "*") }

func (rs records) load(id string) (*record, error) {
	r := &record{id: id, dir: filepath.Join(string(rs), id), Format: recordFormat, Targets: map[string]uintptr{}}
	text, err := os.ReadFile(r.file(recordFile))
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("%s: %w", r.file(recordFile), err)
	}
	if r.Format != recordFormat {
		return nil, fmt.Errorf("%s has format %d, and this driver reads format %d", r.file(recordFile), r.Format, recordFormat)
	}
	return r, nil
}

// orphaned reports whether path has a mount that no record names, as after a loss of the records.
func (rs records) orphaned(path string) (bool, error) {
	table, err := readMounts()
	if err != nil || table.at(path) == nil {
		return false, err
	}
	ids, err := rs.ids()
	for _, id := range ids {
		r, err := rs.load(id)
		if err != nil {
			return false, err
		}
		if _, published := r.Targets[path]; published || r.Staging == path {
			return false, nil
		}
	}
	return err == nil, err
}

func (r *record) file(name string) string { return filepath.Join(r.dir, name) }

func (r *record) save() error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return err
	}
	return atomicfile.Write(r.file(recordFile), text, 0o600)
}

func (r *record) remove() error {
	if err := r.keepRenewedKey(); err != nil {
		return err
	}
	return os.RemoveAll(r.dir)
}

// otherTarget returns a path other than except at which the volume is published, or "".
func (r *record) otherTarget(table mountTable, except string) string {
	for target := range r.Targets {
		if target != except && table.at(target) != nil {
			return target
		}
	}
	return ""
}

// lockCommand takes the lock that a mount command inherits. The command may outlive the driver,
// and the next driver must not act on the volume beside it.
func (r *record) lockCommand(ctx context.Context) (*os.File, error) {
	f, err := os.Open(r.dir)
	if err != nil {
		return nil, err
	}
	for {
		switch err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); {
		case err == nil:
			return f, nil
		case !errors.Is(err, unix.EWOULDBLOCK):
			return nil, errors.Join(err, f.Close())
		case !sleep(ctx, 20*time.Millisecond):
			return nil, errors.Join(errBusy(r.id), f.Close())
		}
	}
}

// awaitCommand waits for a mount command that an earlier driver has left running.
func (r *record) awaitCommand(ctx context.Context) error {
	if r.Staging == "" {
		return nil
	}
	f, err := r.lockCommand(ctx)
	if err != nil {
		return err
	}
	return f.Close()
}

// sleep is false if ctx ended first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
