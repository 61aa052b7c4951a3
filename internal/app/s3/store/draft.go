package store

import (
	"errors"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

const (
	fileMode    = syscall.S_IFREG | 0o666
	createFlags = syscall.O_RDWR | syscall.O_CREAT | syscall.O_EXCL
)

// draft is a file that no key leads to yet (GW2).
type draft struct {
	b    *Bucket
	file *client.File
	dir  wire.Ino
	name string // empty while it has no temporary name

	sources []audience // of the files that its data was copied from
	fresh   *perm.File // its permissions before protect
}

// newDraft creates the file in dir, whose default ACL, group, layout and quotas then apply. One
// without a name costs a further request, but leaves nothing behind if the gateway dies.
func (b *Bucket) newDraft(dir *vfs.Node, named bool) (*draft, error) {
	if err := b.mayChange(dir); err != nil {
		return nil, err
	}
	d := &draft{b: b, dir: dir.Ino}
	var e client.Entry
	var err error
	if named {
		d.name = TempPrefix + newID()
		e, d.file, err = b.c.Client.Create(b.c.K, dir.Ino, d.name, fileMode, b.umask, createFlags)
	} else {
		e, d.file, err = b.c.Client.Tmpfile(b.c.K, dir.Ino, fileMode, b.umask, syscall.O_RDWR)
	}
	b.c.Hold(e)
	if err != nil {
		return nil, raced(err)
	}
	d.file.Direct = true
	return d, nil
}

// reserve lets the quotas refuse a large body before it is sent.
func (d *draft) reserve(body Body) error {
	if body.isSmall() {
		return nil
	}
	return d.b.c.Client.Fallocate(d.b.c.K, d.file, 0, uint64(body.Size), 0)
}

// close removes the draft unless it has been moved.
func (d *draft) close() {
	c := d.b.c
	defer c.Client.Release(d.file)
	if d.name == "" {
		return
	}
	err := c.Client.RemoveIf(c.K, d.place(), false)
	if err != nil && !errors.Is(err, syscall.ENOENT) && !errors.Is(err, syscall.ESTALE) {
		d.b.store.log.Warn().Err(err).Str("bucket", d.b.name).Str("name", d.name).Msg("cannot remove a failed upload")
	}
}

func (d *draft) place() client.ExpectedName {
	return client.ExpectedName{Dir: d.dir, Name: d.name, Ino: new(d.file.Ino())}
}

// seal records what the draft holds, and makes it durable.
func (d *draft) seal(keyText string, r record, tags map[string]string) (Object, error) {
	c, ino := d.b.c, d.file.Ino()
	// The last part may have been written days ago.
	mtime := client.SetAttr{Set: wire.SetMtime, Attr: wire.SetAttr{Mtime: wire.TimeOf(time.Now())}}
	if _, err := c.Client.Setattr(c.K, ino, mtime); err != nil {
		return Object{}, err
	}
	described, err := c.Client.Describe(c.K, ino)
	if err != nil {
		return Object{}, err
	}
	r.Content.Stamp = stampOf(described)
	if err := setXattr(d.b, ino, objectXattr, r, 0); err != nil {
		return Object{}, err
	}
	if len(tags) > 0 {
		if err := d.b.setTags(ino, tags); err != nil {
			return Object{}, err
		}
	}
	o := objectOf(keyText, described, r)
	o.Tags = tags
	return o, c.Client.FinishWriting(c.K, d.file) // or the gateway's death would void the stamp
}

// moveTo renames the draft, which must be durable.
func (d *draft) moveTo(to client.ExpectedName) error {
	c := d.b.c
	if c.Client.Life() != d.b.life { // an eviction may have cost the request a lock or a change
		return client.ErrLost
	}
	if d.name == "" && to.Ino != nil && *to.Ino == 0 {
		return d.link(to.Dir, to.Name)
	}
	if d.name == "" {
		name := TempPrefix + newID()
		if err := d.link(to.Dir, name); err != nil {
			return err
		}
		c.Client.Retain(to.Dir)
		c.Hold(client.Entry{Ino: to.Dir})
		d.dir, d.name = to.Dir, name
	}
	rename := func() error { return c.Client.RenameIf(c.K, d.place(), to) }
	if err := d.b.store.dirs.change(to.Dir, to.Name, rename); err != nil {
		return raced(err)
	}
	d.name = ""
	return nil
}

func (d *draft) link(dir wire.Ino, name string) error {
	c := d.b.c
	err := d.b.store.dirs.change(dir, name, func() error {
		e, err := c.Client.Link(c.K, d.file.Ino(), dir, name)
		c.Hold(e)
		return err
	})
	if errors.Is(err, syscall.EEXIST) {
		return errRaced
	}
	return raced(err)
}
