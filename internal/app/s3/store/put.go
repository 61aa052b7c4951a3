package store

import (
	"errors"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

// Condition refuses a change by returning an error. current is nil if the key has no object. The
// change takes effect only while the key still has the file and the contents that passed (GW3). Nil
// always passes.
type Condition func(current *Object) error

// Put stores an object durably, or changes nothing.
func (b *Bucket) Put(keyText string, body Body, meta Meta, tags map[string]string, cond Condition) (Object, error) {
	k, err := parseNewKey(keyText)
	switch {
	case err != nil:
		return Object{}, err
	case !meta.valid():
		return Object{}, ErrBadMetadata
	case k.isDir() && body.Size > 0:
		return Object{}, ErrDirWithData
	}
	if body.Size >= chunkBytes { // refuse it before it is sent
		if err := b.attempt(func(b *Bucket) error { return b.mayPut(k, cond) }); err != nil {
			return Object{}, err
		}
	}
	in, err := receive(body)
	if err != nil {
		return Object{}, err
	}
	defer in.close()
	if k.isDir() {
		o, err := b.putMarker(k, meta, tags, cond)
		o.Checksum = in.checksum()
		return o, err
	}
	d, err := b.draftFor(k, in.ended, cond)
	if err != nil {
		return Object{}, err
	}
	err = in.writeTo(b, d.file, 0)
	var o Object
	if err == nil {
		o, err = d.seal(k.text, record{Meta: meta, Content: content{ETag: in.etag(), Checksum: in.checksum()}}, tags)
	}
	if err == nil {
		err = b.publish(d, k, cond)
	}
	d.close()
	if err != nil {
		b.prune(k.dirs)
	}
	return o, err
}

// mayPut makes the checks of publish, and changes nothing.
func (b *Bucket) mayPut(k key, cond Condition) error {
	_, err := b.startAt(k, cond)
	return err
}

// startAt is mayPut, and returns the deepest directory of k that exists. A file that is made there
// inherits what it would in the directories that are still to be made.
func (b *Bucket) startAt(k key, cond Condition) (*vfs.Node, error) {
	dir, missing, err := b.descend(k.dirs)
	if err == nil {
		err = b.mayChange(dir)
	}
	switch {
	case err != nil:
		return nil, err
	case len(missing) == 0:
		_, err = b.replaced(dir, k, cond)
	case cond != nil:
		err = cond(nil)
	}
	return dir, err
}

func (b *Bucket) draftFor(k key, named bool, cond Condition) (d *draft, err error) {
	err = retry(func() error {
		dir, err := b.startAt(k, cond)
		if err == nil {
			d, err = b.newDraft(dir, named)
		}
		return err
	})
	return d, err
}

// occupant is what had the name of a key when it was checked.
type occupant struct {
	node     *vfs.Node      // nil: nothing
	contents *wire.Contents // of a regular file that has passed a condition
}

// replaced returns what has k's name in dir, if the user may replace it and cond passes.
func (b *Bucket) replaced(dir *vfs.Node, k key, cond Condition) (occupant, error) {
	old, err := b.c.Lookup(vfs.Place{Dir: dir, Name: k.name})
	switch {
	case err != nil:
		return occupant{}, err
	case old == nil && cond != nil:
		return occupant{}, cond(nil)
	case old == nil:
		return occupant{}, nil
	case old.IsDir():
		return occupant{}, ErrIsDir
	}
	if err := b.c.MayRemove(dir.Ino, old.Ino); err != nil {
		return occupant{}, err
	}
	return b.evaluate(cond, k, old)
}

// evaluate applies cond to the entry n of k. If that is a symbolic link, its target stays anyway.
func (b *Bucket) evaluate(cond Condition, k key, n *vfs.Node) (checked occupant, err error) {
	checked.node = n
	if cond == nil {
		return checked, nil
	}
	target := n
	if n.IsLink() {
		target, err = b.resolve(k.text)
	}
	var o Object
	if err == nil {
		o, err = b.describe(k.text, target)
	}
	switch {
	case errors.Is(err, ErrNoKey):
		return checked, cond(nil)
	case err != nil:
		return checked, err
	case n.Type == syscall.S_IFREG:
		checked.contents = &o.contents
	}
	return checked, cond(&o)
}

// publish gives a sealed draft its key. After an error the caller prunes the directories.
func (b *Bucket) publish(d *draft, k key, cond Condition) error {
	err := b.attempt(func(b *Bucket) error {
		dir, err := b.makeDirs(k.dirs)
		if err != nil {
			return err
		}
		if err := b.mayChange(dir); err != nil {
			return err
		}
		old, err := b.replaced(dir, k, cond)
		if err != nil {
			return err
		}
		if old.node != nil && old.node.Type == syscall.S_IFREG {
			if err := d.keepPrivate(old.node); err != nil {
				return err
			}
		}
		to, err := b.expect(dir, k.name, old, cond)
		if err != nil {
			return err
		}
		return d.moveTo(to)
	})
	switch {
	case errors.Is(err, syscall.EISDIR):
		return ErrIsDir
	case err != nil:
		return err
	}
	return b.sync()
}

// expect names the inode on which a condition or the sticky bit was checked, for the rank to compare.
// Otherwise any will do, and concurrent writers need not repeat.
func (b *Bucket) expect(dir *vfs.Node, name string, checked occupant, cond Condition) (client.ExpectedName, error) {
	expected := client.ExpectedName{Dir: dir.Ino, Name: name, Contents: checked.contents}
	f, err := b.c.Permissions(dir.Ino)
	if cond != nil || f.Mode&syscall.S_ISVTX != 0 {
		expected.Ino = new(wire.Ino)
		if checked.node != nil {
			*expected.Ino = checked.node.Ino
		}
	}
	return expected, err
}
