package store

import (
	"cmp"
	"errors"
	"syscall"
)

// errNothingToDelete is a success that leaves the directories of the key alone.
var errNothingToDelete = errors.New("the key has no object")

// Deletion is one key to delete.
type Deletion struct {
	Key       string
	Condition Condition
}

// Delete returns the outcome of each deletion, once all are durable. It is no error if a key has no object.
func (b *Bucket) Delete(deletions ...Deletion) (outcomes []error, _ error) {
	for _, d := range deletions {
		outcomes = append(outcomes, b.delete(d))
	}
	return outcomes, b.sync()
}

func (b *Bucket) delete(d Deletion) error {
	k, err := parseKey(d.Key)
	if err != nil {
		return err
	}
	err = b.attempt(func(b *Bucket) error {
		if k.isDir() {
			return b.deleteMarker(k, d.Condition)
		}
		return b.unlink(k, d.Condition)
	})
	if errors.Is(err, errNothingToDelete) {
		return nil
	}
	if err == nil {
		b.prune(k.dirs)
	}
	return err
}

func (b *Bucket) unlink(k key, cond Condition) error {
	dir, n, err := b.entry(k.dirs, k.name)
	if n == nil || n.Type != syscall.S_IFREG && !n.IsLink() {
		return absent(err, cond)
	}
	if err := b.writable(dir); err != nil {
		return err
	}
	if err := b.c.MayRemove(dir.Ino, n.Ino); err != nil {
		return err
	}
	checked, err := b.evaluate(cond, k, n)
	if err != nil {
		return err
	}
	name, err := b.expect(dir, k.name, checked, cond)
	if err != nil {
		return err
	}
	err = b.remove(name, false)
	if errors.Is(err, syscall.EISDIR) {
		return errRaced
	}
	return raced(err)
}

// absent is the outcome of a deletion whose lookup has ended with err, and without an object.
func absent(err error, cond Condition) error {
	switch {
	case err != nil && !errors.Is(err, ErrParentIsFile):
		return err
	case cond != nil:
		return cmp.Or(cond(nil), errNothingToDelete)
	}
	return errNothingToDelete
}
