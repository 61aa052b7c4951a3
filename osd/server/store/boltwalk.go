package store

import (
	"bytes"
	"encoding/binary"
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
	return checkNeighbours(c, bucket, key, func(k, v []byte) (err error) {
		if bucket == bktObj {
			_, err = unsum(bucket, k, v)
		}
		return err
	})
}

// badNeighbours is the error of a lookup that ends beside damaged pairs of the same omap. Their
// checksums cover key and value, so one of them may have had the wanted key.
type badNeighbours []string

func (keys badNeighbours) Error() string {
	return fmt.Sprintf("%v: %s: the neighbouring keys %q have bad checksums", ErrCorrupt, metaName, []string(keys))
}

// Unwrap makes errors.Is(err, ErrCorrupt) true.
func (badNeighbours) Unwrap() error { return ErrCorrupt }

// isSpoiled reports whether batch.spoil has stored a value. Its key is then sound.
func isSpoiled(bucket byte, k, v []byte) bool {
	return bucket == bktOmap && len(v) == sumBytes && binary.LittleEndian.Uint32(v) == ^metaSum(bucket, k, nil)
}

// checkAbsent is checkSearch for a lookup that has found nothing.
func checkAbsent(c *bbolt.Cursor, bucket byte, key []byte) error {
	if bucket != bktOmap {
		return checkSearch(c, bucket, key)
	}
	var bad badNeighbours
	err := checkNeighbours(c, bucket, key, func(k, v []byte) error {
		name, sameOmap := bytes.CutPrefix(k, key[:8])
		if sameOmap && !isSpoiled(bucket, k, v) {
			if _, err := unsum(bucket, k, v); err != nil {
				bad = append(bad, string(name))
			}
		}
		return nil
	})
	if err == nil && len(bad) > 0 {
		return bad
	}
	return err
}

func checkNeighbours(c *bbolt.Cursor, bucket byte, key []byte, verify func(k, v []byte) error) error {
	check := func(k, v []byte, inOrder bool) error {
		switch {
		case k == nil:
			return nil
		case !inOrder:
			return outOfOrder(bucket, k)
		}
		return verify(k, v)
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
