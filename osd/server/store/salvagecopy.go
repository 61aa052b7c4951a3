package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"slices"

	"github.com/capstan-fs/capstan/journal"
)

// copyBatchBytes is about how much a salvage stores in one transaction.
const copyBatchBytes = 8 << 20

// copier takes the sound records of a damaged database into a new one, and notes what is missing.
type copier struct {
	to    metaDB
	lost  *losses
	taken *allocator        // blocks of the records so far
	omaps map[uint64][]byte // the keys of the objects that have them

	batch      *batch
	batchBytes int

	bucket byte
	last   []byte // the bucket's last sound key
	inGap  bool   // something after it is missing
}

// copyRecords fills to from the database in old. The store has so many blocks.
func copyRecords(old *os.File, to metaDB, blocks uint64) (*losses, error) {
	pages, err := newPageReader(old)
	if err != nil {
		return nil, err
	}
	roots, err := pages.roots()
	if err != nil {
		return nil, err
	}
	c := &copier{to: to, lost: newLosses(), taken: newAllocator(blocks), omaps: map[uint64][]byte{}, batch: newBatch()}
	for _, c.bucket = range buckets { // objects come before their omaps
		c.last = nil
		if err := pages.walk(roots[c.bucket], c); err != nil {
			return nil, err
		}
		c.endGap(nil)
	}
	if len(c.lost.gaps[bktPG]) > 0 && len(c.lost.gaps[bktMeta]) > 0 { // a PG that is gone would pass for an empty one
		return nil, errors.New("nothing says which PGs it has had")
	}
	c.markOmapGaps()
	return c.lost, to.update(c.batch)
}

func (c *copier) gap() { c.inGap = true }

func (c *copier) endGap(next []byte) {
	if c.inGap {
		c.lost.gaps[c.bucket] = append(c.lost.gaps[c.bucket], gap{c.last, next})
	}
	c.inGap = false
}

func (c *copier) isSound(key, value []byte) bool {
	_, err := unsum(c.bucket, key, value)
	return err == nil || isSpoiled(c.bucket, key, value)
}

func (c *copier) record(key, stored []byte) error {
	if !c.isSound(key, stored) || bytes.Compare(key, c.last) <= 0 || c.bucket != bktState && len(key) < 8 {
		c.gap()
		return nil
	}
	p := pair{key: bytes.Clone(key), val: bytes.Clone(stored[:len(stored)-sumBytes]), bad: isSpoiled(c.bucket, key, stored)}
	wanted, err := c.inspect(p)
	if errors.Is(err, ErrCorrupt) {
		c.gap()
		return nil
	} else if err != nil {
		return err
	}
	c.endGap(p.key)
	c.last = p.key
	if !wanted {
		return nil
	}
	c.batch.put[c.bucket] = append(c.batch.put[c.bucket], p)
	if c.batchBytes += len(key) + len(stored); c.batchBytes < copyBatchBytes {
		return nil
	}
	full := c.batch
	c.batch, c.batchBytes = newBatch(), 0
	return c.to.update(full)
}

// inspect reports whether a record with a good checksum belongs into the new database.
func (c *copier) inspect(p pair) (wanted bool, _ error) {
	switch c.bucket {
	case bktState:
		if string(p.key) == "header" {
			_, err := journal.DecodeHeader(p.val)
			c.lost.logStart = false
			return true, err
		}
	case bktObj:
		return true, c.takeObject(p)
	case bktOmap:
		return c.omaps[omapOf(p.key)] != nil, nil
	case bktSummary:
		if objects, _, err := decodePair(p.val); err == nil && p.key[0] == keyUsage && len(p.key) == summaryKeyBytes {
			c.lost.objectsHad[pgOfKey(p.key[1:])] = objects
		}
		return false, nil
	}
	return true, nil
}

func (c *copier) takeObject(p pair) error {
	o := object{pg: &pgState{id: pgOfKey(p.key)}, name: string(p.key[8:])}
	if err := o.decode(p.val); err != nil {
		return err
	}
	extents := slices.Collect(o.extents)
	if slices.ContainsFunc(extents, func(e extent) bool { return !c.taken.valid(e) || c.taken.anyTaken(e) }) {
		c.lost.outdated = true // this record, or the one that has its blocks
		return ErrCorrupt
	}
	for _, e := range extents {
		c.taken.take(e)
	}
	if o.omap != 0 {
		c.omaps[o.omap] = p.key
	}
	c.lost.objectsLeft[o.pg.id]++
	return nil
}

// markOmapGaps puts a bad pair where an omap may lack some. Lookups and listings there then fail,
// as they do beside any bad pair. It also keeps the numbers of the omaps from being used again.
func (c *copier) markOmapGaps() {
	newest := uint64(0)
	for id, objectKey := range c.omaps {
		newest = max(newest, id)
		for _, g := range c.lost.gaps[bktOmap] {
			key := omapKey(id, "\x00")
			if bytes.HasPrefix(g.after, key[:8]) {
				key = append(bytes.Clone(g.after), 0)
			}
			if g.contains(key) {
				c.batch.put[bktOmap] = append(c.batch.put[bktOmap], pair{key: key, val: []byte{0}, bad: true})
				c.lost.partial = append(c.lost.partial, objectKey)
			}
		}
	}
	c.batch.set(bktState, []byte("omap"), binary.BigEndian.AppendUint64(nil, newest))
}
