package store

import (
	"cmp"
	"errors"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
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
	case k.isDir():
		return b.putDir(k, body, meta, tags, cond)
	}
	o, err := b.putFile(k, body, meta, tags, cond)
	if err != nil {
		b.unmake(k.dirs)
	}
	return o, err
}

func (b *Bucket) putDir(k key, body Body, meta Meta, tags map[string]string, cond Condition) (Object, error) {
	in, err := b.receive(body)
	if err != nil {
		return Object{}, err
	}
	defer in.close()
	o, err := b.putMarker(k, meta, tags, cond)
	o.Checksum = in.checksum()
	return o, err
}

func (b *Bucket) putFile(k key, body Body, meta Meta, tags map[string]string, cond Condition) (Object, error) {
	d, in, err := b.admit(k, body, cond)
	if in != nil {
		defer in.close()
	}
	if err != nil {
		return Object{}, err
	}
	defer d.close()
	if err := d.reserve(body); err != nil {
		return Object{}, err
	}
	if in == nil {
		if in, err = b.receive(body); err != nil {
			return Object{}, err
		}
		defer in.close()
	}
	if err := in.writeTo(b, d.file, 0); err != nil {
		return Object{}, err
	}
	if body.Source != nil {
		if err := body.Source.checkMetaHolds(); err != nil {
			return Object{}, err
		}
		d.sources = []audience{body.Source.audience}
	}
	o, err := d.seal(k.text, record{Meta: meta, Content: content{ETag: in.etag(), Checksum: in.checksum()}}, tags)
	if err != nil {
		return Object{}, err
	}
	return o, b.publish(d, k, cond)
}

// admit makes the checks of publish and creates the draft. In between it receives a small body, which
// is thus verified before anything changes. The caller closes the intake, also after an error.
func (b *Bucket) admit(k key, body Body, cond Condition) (d *draft, in *intake, err error) {
	err = retry(func() error {
		dir, old, err := b.startAt(k, cond)
		if err != nil {
			return err
		}
		if body.isSmall() && in == nil {
			if in, err = b.receive(body); err != nil {
				return err
			}
		}
		// With a name, others could open the draft before it is protected. And a rename between two
		// fragments counts as two changes, which the directory's ledger could not explain.
		public := body.Source == nil && (old.guard == nil || audienceOf(*old.guard).allMay(perm.Read))
		d, err = b.newDraft(dir, body.isSmall() && public && b.store.dirs.ledgerOf(dir.Ino) == nil)
		return err
	})
	return d, in, err
}

// mayPut makes the checks of publish, and changes nothing.
func (b *Bucket) mayPut(k key, cond Condition) error {
	_, _, err := b.startAt(k, cond)
	return err
}

// startAt is mayPut, and returns the deepest directory of k that exists. A file that is made there
// inherits what it would in the directories that are still to be made.
func (b *Bucket) startAt(k key, cond Condition) (_ *vfs.Node, old occupant, _ error) {
	dir, missing, err := b.descend(k.dirs)
	if err == nil {
		err = b.mayChange(dir)
	}
	switch {
	case err != nil:
		return nil, old, err
	case len(missing) == 0:
		old, err = b.replaced(dir, k, cond)
	case cond != nil:
		err = cond(nil)
	}
	return dir, old, err
}

// occupant is what had the name of a key when it was checked.
type occupant struct {
	node     *vfs.Node      // nil: nothing
	contents *wire.Contents // of a regular file that has passed a condition
	guard    *perm.File     // see guardOf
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
	checked, err := b.evaluate(cond, k, old)
	if err != nil {
		return occupant{}, err
	}
	checked.guard, err = b.guardOf(vfs.Place{Dir: dir, Name: k.name}, old)
	return checked, err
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

// publish gives a sealed draft its key. After an error the caller calls unmake.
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
		if err := d.protect(old.guard); err != nil {
			return err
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

// expect is the last step before a key changes. It names the inode that was checked, for the rank to
// compare. So a change that is delayed on its way cannot undo a later upload (GW8). A request that
// keeps losing to other writers accepts any inode, unless a condition or the sticky bit forbids that.
func (b *Bucket) expect(dir *vfs.Node, name string, checked occupant, cond Condition) (client.ExpectedName, error) {
	const maxLostRaces = 8
	expected := client.ExpectedName{Dir: dir.Ino, Name: name, Contents: checked.contents}
	f, err := b.c.Permissions(dir.Ino)
	if b.lostRaces < maxLostRaces || cond != nil || f.Mode&syscall.S_ISVTX != 0 {
		expected.Ino = new(wire.Ino)
		if checked.node != nil {
			*expected.Ino = checked.node.Ino
		}
	}
	return expected, cmp.Or(err, b.stillWanted())
}
