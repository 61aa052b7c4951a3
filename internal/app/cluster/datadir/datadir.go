// Package datadir locks and labels data directories. Each belongs to one daemon of one cluster,
// which its capstan.meta file names.
package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/base/smallfile"
	"github.com/capstan-fs/capstan/internal/base/smalltoml"
	"github.com/capstan-fs/capstan/internal/base/spare"

	"github.com/BurntSushi/toml"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/wire"
)

// MetaFile is the file that names the owner of a data directory.
const MetaFile = "capstan.meta"

// Format is the newest version of data directories, other than a monitor's, that this program
// writes and reads.
const Format = 3

// formatOf is the version that a role's directory gets. Formats 2 and 3 changed only what ranks store, so
// monitors and OSDs can still be downgraded.
func formatOf(role string) int {
	if role == "mon" || role == "osd" {
		return 1
	}
	return Format
}

// newestFormatOf is the highest version that this program reads in a role's directory. That of a
// monitor follows the protocol level (see RequireLevel), which also rises when Format does not.
func newestFormatOf(role string) int {
	if role == "mon" {
		return int(wire.CurrentLevel)
	}
	if role == "osd" {
		return encryptedFormat
	}
	return Format
}

// encryptedFormat is the least format of an encrypted directory. Releases up to 0.3.0 read 3.
const encryptedFormat = 4

// RequireEncryption makes releases that cannot unlock an OSD's or a monitor's directory refuse it.
func (d *Dir) RequireEncryption() error { return d.requireFormat(encryptedFormat) }

// RaiseFormat makes older programs refuse dir, before anything is written that they cannot read.
func (m *Meta) RaiseFormat(dir string) error {
	if m.Format >= formatOf(m.Role) {
		return nil
	}
	m.Format = formatOf(m.Role)
	return WriteMeta(dir, *m)
}

// RequireLevel makes monitors of a lower protocol level refuse the directory: its format becomes
// the number of the level.
func (d *Dir) RequireLevel(level wire.Level) error { return d.requireFormat(int(level)) }

func (d *Dir) requireFormat(format int) error {
	m, err := ReadMeta(d.Path)
	if err != nil || m.Format >= format {
		return err
	}
	m.Format = format
	return WriteMeta(d.Path, m)
}

// Meta is the content of a MetaFile.
type Meta struct {
	Cluster string `toml:"cluster"`
	Role    string `toml:"role"` // mon, osd, mds, demo, dev
	Name    string `toml:"name"` // osd.0
	Format  int    `toml:"format"`

	// Of a dev cluster: its OSDs that have ever joined, and those of them that were removed.
	Joined  []int `toml:"joined,omitempty"`
	Removed []int `toml:"removed,omitempty"`
}

// Dir is a data directory that this process has locked until Close.
type Dir struct {
	Path string
	Meta Meta
	lock *os.File
}

// ReadMeta reads the meta file of dir; fs.ErrNotExist when there is none.
func ReadMeta(dir string) (Meta, error) {
	var m Meta
	path := filepath.Join(dir, MetaFile)
	b, err := smallfile.Read(path, maxStampMiB)
	if err != nil {
		return m, err
	}
	if _, err := smalltoml.Decode(string(b), &m); err != nil {
		return m, fmt.Errorf("%s is damaged (%w): restore it, or correct it after that of another daemon; the data beside it is not affected", path, err)
	}
	if newest := newestFormatOf(m.Role); m.Format > newest {
		return m, fmt.Errorf("%s has data format %d, this program knows up to %d: use the newer capstan that wrote it", dir, m.Format, newest)
	}
	if m.Format < 1 {
		return m, fmt.Errorf("%s says format %d: it is damaged", path, m.Format)
	}
	return m, nil
}

// Mend restores the meta file of dir from its spare, if it is damaged. No daemon may be using dir.
func Mend(dir string) error {
	return spare.Mend(filepath.Join(dir, MetaFile), func(text []byte) error {
		if len(text) == 0 {
			return errors.New("it is empty")
		}
		_, err := smalltoml.Decode(string(text), new(map[string]any))
		return err
	})
}

// Claim locks dir for one daemon, and initializes it if it is missing or empty. A zero cluster
// accepts the one recorded in the directory.
func Claim(dir string, cluster wire.UUID, role, name string) (*Dir, error) {
	if dir == "" {
		return nil, fmt.Errorf("%s needs a data directory: give --data DIR or set %s_data", name, role)
	}
	if st, err := os.Stat(dir); err == nil && st.Mode()&os.ModeDevice != 0 {
		return nil, fmt.Errorf("%s is a device, not a directory: an OSD takes a raw disk with --data DIR --osd-device %[1]s", dir)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("data directory of %s: %w", name, err)
	}
	lock, err := Lock(dir)
	if err != nil {
		return nil, err
	}
	d := &Dir{Path: dir, lock: lock}
	if err := d.load(cluster, role, name); err != nil {
		_ = lock.Close()
		return nil, err
	}
	return d, nil
}

// Lock keeps other capstan processes from dir until the result is closed or this process exits.
func Lock(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	// A killed process shows as a zombie shortly before its last thread releases the lock.
	for range 100 {
		if !errors.Is(err, unix.EWOULDBLOCK) {
			break
		}
		time.Sleep(10 * time.Millisecond)
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	}
	if err != nil {
		_ = f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("%s is in use by another capstan process: stop that one first", dir)
		}
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	return f, nil
}

func (d *Dir) load(cluster wire.UUID, role, name string) error {
	if err := Mend(d.Path); err != nil {
		return err
	}
	m, err := ReadMeta(d.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := CheckEmpty(d.Path); err != nil {
			return err
		}
		if cluster.IsZero() {
			return fmt.Errorf("%s is empty and no cluster is named: start %s with a configuration that has the cluster's uuid", d.Path, name)
		}
		d.Meta = Meta{Cluster: cluster.String(), Role: role, Name: name, Format: formatOf(role)}
		if err := WriteMeta(d.Path, d.Meta); err != nil {
			return err
		}
		return spare.Keep(d.File(MetaFile))
	case err != nil:
		return err
	case !cluster.IsZero() && m.Cluster != cluster.String():
		return fmt.Errorf("%s belongs to cluster %s, not to %s: choose another directory, or the configuration of that cluster", d.Path, m.Cluster, cluster)
	case m.Role != role || m.Name != name:
		return fmt.Errorf("%s belongs to %s (%s), not to %s: choose another directory", d.Path, m.Name, m.Role, name)
	}
	d.Meta = m
	return d.Meta.RaiseFormat(d.Path)
}

// CheckEmpty fails if dir holds foreign files, so that a mistyped path harms nothing.
func CheckEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() != "lost+found" && !strings.HasSuffix(e.Name(), ".new") {
			return fmt.Errorf("%s is not empty and is not a Capstan data directory (no %s): choose an empty one", dir, MetaFile)
		}
	}
	return nil
}

// WriteMeta replaces the meta file of dir atomically and durably.
func WriteMeta(dir string, m Meta) error {
	b, err := toml.Marshal(m)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, MetaFile)
	f, err := os.OpenFile(path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	err = errors.Join(err, f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(path+".new", path)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	if err := d.Sync(); err != nil {
		return err
	}
	return spare.Refresh(path)
}

// File is a path in the directory.
func (d *Dir) File(name string) string { return filepath.Join(d.Path, name) }

// Close unlocks the directory.
func (d *Dir) Close() { _ = d.lock.Close() }

// Sync makes changes to the entries of the directory durable.
func (d *Dir) Sync() error { return d.lock.Sync() }

const maxStampMiB = 1
