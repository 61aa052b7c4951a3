package store

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"go.etcd.io/bbolt"
)

// pageCheckRecords is about how many records one step of a pageCheck passes.
const pageCheckRecords = 2048

// pageCheck verifies the layout of all pages, in steps between which the database may change. bbolt trusts
// a page's count of elements, so a wrong one hides records whose checksums are good.
type pageCheck struct {
	bucket int    // index in buckets
	from   []byte // the first key of the next step

	passed int
	bad    bool
}

var errStepEnds = errors.New("the step ends here")

func (c *pageCheck) gap() { c.bad = true }

func (c *pageCheck) isSound(_, _ []byte) bool { return true }

func (c *pageCheck) record(key, _ []byte) error {
	if c.passed++; c.passed > pageCheckRecords && bytes.Compare(key, c.from) > 0 {
		c.from = bytes.Clone(key)
		return errStepEnds
	}
	return nil
}

func (c *pageCheck) step(db metaDB) (done bool, err error) {
	m, hasPages := db.(*boltDB)
	if !hasPages || c.bucket == len(buckets) {
		return true, nil
	}
	f, err := os.Open(m.db.Path())
	if err != nil {
		return false, err
	}
	c.passed = 0
	err = m.db.View(func(tx *bbolt.Tx) error { // it keeps the pages in place
		pageBytes := uint64(m.db.Info().PageSize)
		pages := &pageReader{file: f, size: uint64(tx.Size()), layoutOnly: true}
		pages.head = boltHead{PageSize: uint32(pageBytes), Pages: pages.size / pageBytes, Root: uint64(tx.Cursor().Bucket().Root())}
		roots, err := pages.roots()
		if err != nil {
			return err
		}
		pages.from = c.from
		return pages.walk(roots[buckets[c.bucket]], c)
	})
	switch {
	case c.bad:
		err = fmt.Errorf("%w: %s: a page of bucket %c is corrupt", ErrCorrupt, metaName, buckets[c.bucket])
	case errors.Is(err, errStepEnds):
		err = nil
	case err == nil:
		c.bucket++
		c.from = nil
	}
	return false, errors.Join(err, f.Close())
}

func checkAllPages(db metaDB) error {
	for c := new(pageCheck); ; {
		if done, err := c.step(db); done || err != nil {
			return err
		}
	}
}
