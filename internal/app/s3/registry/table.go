package registry

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

const (
	formatVersion  = 1
	maxRecordBytes = 1 << 20
)

// file is the stored form of a record.
type file[T any] struct {
	Version int `json:"version"`
	Record  T   `json:"record"`
}

// Table is a directory of records. A record is added and removed whole, and never changed.
type Table[T any] struct {
	registry *Registry
	path     []string
}

// NewTable names a directory of the registry. The first Add creates it.
func NewTable[T any](r *Registry, path ...string) Table[T] { return Table[T]{r, path} }

func validName(name string) bool { return wire.ValidName(name) && !strings.HasPrefix(name, ".") }

// Get returns a record, or ErrNotFound.
func (t Table[T]) Get(name string) (T, error) {
	var stored file[T]
	if !validName(name) {
		return stored.Record, ErrNotFound
	}
	fromRoot := path.Join(Dir, path.Join(t.path...), name)
	err := t.registry.in(t.path, false, func(c *vfs.Call, dir *vfs.Node) error {
		data, err := read(c, dir, fromRoot)
		if err == nil {
			err = json.Unmarshal(data, &stored)
		}
		if err == nil && stored.Version != formatVersion {
			err = fmt.Errorf("it has version %d, and this program reads version %d", stored.Version, formatVersion)
		}
		if err != nil && !errors.Is(err, ErrNotFound) {
			return fmt.Errorf("read /%s: %w", fromRoot, err)
		}
		return err
	})
	return stored.Record, err
}

func read(c *vfs.Call, dir *vfs.Node, fromRoot string) ([]byte, error) {
	n, err := c.Record(dir, fromRoot, syscall.S_IFREG)
	if err != nil {
		return nil, notFound(err)
	}
	f, err := c.Client.Open(c.K, n.Ino, syscall.O_RDONLY, false)
	if err != nil {
		return nil, notFound(err)
	}
	defer c.Client.Release(f)
	f.Direct = true
	c.Accessed(n.Ino)
	return c.Client.Read(c.K, f, 0, maxRecordBytes)
}

// Add stores a record durably, or returns ErrExists.
func (t Table[T]) Add(name string, record T) error {
	data, err := json.Marshal(file[T]{formatVersion, record})
	switch {
	case err != nil:
		return err
	case !validName(name) || len(data) >= maxRecordBytes:
		return fmt.Errorf("record %q of %d bytes: %w", name, len(data), syscall.EINVAL)
	}
	life := t.registry.session.Client.Life()
	return t.registry.in(t.path, true, func(c *vfs.Call, dir *vfs.Node) error {
		if err := write(c, dir, name, append(data, '\n')); err != nil {
			return err
		}
		return c.Client.AwaitJournals(c.K, life)
	})
}

func write(c *vfs.Call, dir *vfs.Node, name string, data []byte) error {
	temporary := ".new." + rand.Text()
	e, f, err := c.Client.Create(c.K, dir.Ino, temporary, syscall.S_IFREG|0o600, 0, syscall.O_WRONLY|syscall.O_CREAT|syscall.O_EXCL)
	c.Hold(e)
	if err != nil {
		return err
	}
	defer c.Client.Release(f)
	f.Direct = true
	_, err = c.Client.Write(c.K, f, data, 0, client.WriteFlags{})
	if err == nil {
		err = c.Client.Fsync(c.K, f)
	}
	if err == nil {
		err = c.Client.Rename(c.K, dir.Ino, temporary, dir.Ino, name, wire.RenameNoReplace)
	}
	if err == nil {
		return nil
	}
	if errors.Is(err, syscall.EEXIST) {
		err = ErrExists
	}
	return errors.Join(err, c.Client.Unlink(c.K, dir.Ino, temporary))
}

// Remove deletes a record durably, or returns ErrNotFound.
func (t Table[T]) Remove(name string) error {
	if !validName(name) {
		return ErrNotFound
	}
	life := t.registry.session.Client.Life()
	return t.registry.in(t.path, false, func(c *vfs.Call, dir *vfs.Node) error {
		if err := c.Client.Unlink(c.K, dir.Ino, name); err != nil {
			return notFound(err)
		}
		return c.Client.AwaitJournals(c.K, life)
	})
}

// Len returns the number of entries without reading them.
func (t Table[T]) Len() (n uint64, err error) {
	err = t.registry.in(t.path, false, func(c *vfs.Call, dir *vfs.Node) error {
		d, err := c.Client.Describe(c.K, dir.Ino)
		n = d.Size
		return err
	})
	if errors.Is(err, ErrNotFound) {
		return 0, nil
	}
	return n, err
}

// Names returns the sorted names of the records, and of the tables inside this one.
func (t Table[T]) Names() (names []string, err error) {
	err = t.registry.in(t.path, false, func(c *vfs.Call, dir *vfs.Node) error {
		return c.EachEntry(dir.Ino, func(e client.DirEntry) {
			if validName(e.Name) {
				names = append(names, e.Name)
			}
		})
	})
	if errors.Is(err, ErrNotFound) {
		return nil, nil
	}
	slices.Sort(names)
	return names, err
}

// All returns the records in the order of their names.
func (t Table[T]) All() ([]T, error) {
	names, err := t.Names()
	if err != nil {
		return nil, err
	}
	records := make([]T, 0, len(names))
	for _, name := range names {
		record, err := t.Get(name)
		if errors.Is(err, ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		records = append(records, record)
	}
	return records, nil
}
