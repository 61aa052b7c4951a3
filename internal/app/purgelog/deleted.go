package purgelog

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// KeptFor is how long the list of a run stays.
	KeptFor = 90 * 24 * time.Hour
	// maxUnsaved limits the text that waits while the file system is full.
	maxUnsaved = 64 << 20

	stampLayout = "2006-01-02T150405.000Z"
	listSuffix  = ".gz"
)

// Deleted is the list of what one run has deleted: a file NAME.TIME.gz beside the records. It is made for the
// first line. Its methods must not be called concurrently.
type Deleted struct {
	session *vfs.Session
	name    string
	spill   io.Writer

	unsaved []byte
	size    uint64 // of the file, as far as it is durable
	spilled bool
}

// NewDeleted takes the writer that gets the lines for which the file system has no room.
func NewDeleted(s *vfs.Session, name string, began time.Time, spill io.Writer) *Deleted {
	return &Deleted{session: s, name: name + "." + began.UTC().Format(stampLayout) + listSuffix, spill: spill}
}

// Path is that of the file in the file system, or empty if there is none.
func (d *Deleted) Path() string {
	if d.size == 0 {
		return ""
	}
	return "/" + dirName + "/" + d.name
}

// Add takes a line, which the next Save stores. A purge is most needed when the file system is full, so a list
// without room does not stop it.
func (d *Deleted) Add(line []byte) error {
	d.unsaved = append(d.unsaved, line...)
	if len(d.unsaved) < maxUnsaved || d.Save() == nil {
		return nil
	}
	return d.spillUnsaved()
}

func (d *Deleted) spillUnsaved() error {
	_, err := d.spill.Write(d.unsaved)
	d.unsaved = nil
	d.spilled = true
	return err
}

// Save appends the new lines as one member of the gzip file, and makes them durable. After a failure, the next
// call writes to the same place.
func (d *Deleted) Save() error {
	if len(d.unsaved) == 0 {
		return nil
	}
	var member bytes.Buffer
	w := gzip.NewWriter(&member)
	if _, err := w.Write(d.unsaved); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	if err := d.session.Do("purge list", func(c *vfs.Call) error { return d.write(c, member.Bytes()) }); err != nil {
		return err
	}
	d.size += uint64(member.Len())
	d.unsaved = nil
	return nil
}

func (d *Deleted) write(c *vfs.Call, data []byte) error {
	dir, err := open(c, true)
	if err != nil {
		return err
	}
	e, f, err := c.Client.Create(c.K, dir, d.name, syscall.S_IFREG|0o600, 0, syscall.O_WRONLY|syscall.O_CREAT)
	c.Hold(e)
	if err != nil {
		return err
	}
	defer c.Client.Release(f)
	if _, err := c.Client.Write(c.K, f, data, d.size, client.WriteFlags{}); err != nil {
		return err
	}
	return c.Client.Fsync(c.K, f)
}

// Close gives up the lines that the last Save has failed to store, and then fails.
func (d *Deleted) Close(lastSave error) error {
	if lastSave != nil {
		if err := d.spillUnsaved(); err != nil {
			return errors.Join(lastSave, err)
		}
		return fmt.Errorf("the list of deleted files cannot be stored, so standard error has its rest: %w", lastSave)
	}
	if d.spilled {
		return errors.New("the list of deleted files had no room for a while, so standard error has a part of it")
	}
	return nil
}

// isExpired is false for a name that is not that of a list.
func isExpired(name string, now time.Time) bool {
	stem, isList := strings.CutSuffix(name, listSuffix)
	began, err := time.Parse(stampLayout, stem[max(len(stem)-len(stampLayout), 0):])
	return isList && err == nil && now.Sub(began) > KeptFor
}

// expireLists removes the old lists of all purges.
func expireLists(c *vfs.Call, dir wire.Ino, now time.Time) error {
	var old []string
	err := c.EachEntry(dir, func(e client.DirEntry) {
		if isExpired(e.Name, now) {
			old = append(old, e.Name)
		}
	})
	if err != nil {
		return err
	}
	for _, name := range old {
		if err := c.Client.Unlink(c.K, dir, name); err != nil && !errors.Is(err, syscall.ENOENT) {
			return fmt.Errorf("remove the old list %s: %w", name, err)
		}
	}
	return nil
}
