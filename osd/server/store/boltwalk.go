package store

import (
	"bytes"
	"errors"
	"fmt"
	"runtime/debug"

	"go.etcd.io/bbolt"
)

func outOfOrder(bucket byte, key []byte) error {
	return fmt.Errorf("%w: %s: %s is %w", ErrCorrupt, metaName, describeKey(bucket, key), errOrder)
}

// checkSearch verifies the two records between which a search for key ends. bbolt's keys have no
// checksums of their own, and a damaged one must not make a record look absent.
func checkSearch(c *bbolt.Cursor, bucket byte, key []byte) error {
	check := func(k, v []byte, inOrder bool) (err error) {
		switch {
		case k == nil:
		case !inOrder:
			err = outOfOrder(bucket, k)
		case bucket == bktObj:
			_, err = unsum(bucket, k, v)
		}
		return err
	}
	k, v := c.Seek(key)
	if err := check(k, v, bytes.Compare(k, key) >= 0); err != nil {
		return err
	}
	if k == nil {
		k, v = c.Last()
	} else {
		k, v = c.Prev()
	}
	return check(k, v, bytes.Compare(k, key) < 0)
}

// walk goes over the pages itself, because bbolt's check runs in a goroutine whose panic at a bad
// page cannot be caught.
func (m *boltDB) walk(bucket byte, from []byte, fn func(k, v []byte, err error) bool) (err error) {
	defer asError(&err)
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	return m.db.View(func(tx *bbolt.Tx) error {
		bk := tx.Bucket([]byte{bucket})
		if bk == nil {
			return fmt.Errorf("%w: %s: bucket %c %w", ErrCorrupt, metaName, bucket, errNoBucket)
		}
		c, search := bk.Cursor(), bk.Cursor()
		k, v := c.First()
		if from != nil {
			if err := checkSearch(c, bucket, from); err != nil {
				return err
			}
			k, v = c.Seek(from)
		}
		for last := []byte(nil); k != nil; k, v = c.Next() {
			v, err := unsum(bucket, k, v)
			if found, _ := search.Seek(k); bytes.Compare(last, k) >= 0 || !bytes.Equal(found, k) {
				err = errors.Join(err, outOfOrder(bucket, k))
			}
			last = k
			if !fn(k, v, err) {
				break
			}
		}
		return nil
	})
}

func (m *cellDB) walk(bucket byte, from []byte, fn func(k, v []byte, err error) bool) error {
	(*m.trees.Load())[bucket].AscendGreaterOrEqual(pair{key: from}, func(p pair) bool {
		if p.bad {
			return fn(p.key, nil, &badValue{bucket, p.key})
		}
		return fn(p.key, p.val, nil)
	})
	return nil
}
