package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"io/fs"
	"math/bits"
	"slices"
	"sync"
	"time"
)

const (
	// inlineAuditBytes is the largest database that is audited before Open returns.
	inlineAuditBytes = 16 << 20
	// A background audit works and pauses in turns of auditTurn.
	auditTurn = 5 * time.Millisecond
	// suspectName exists after damage was found in a running store. It makes Open check everything.
	suspectName = "meta.suspect"
)

var errBalance = fmt.Errorf("%w, or two objects share a block", errSummary)

// An audit reads all of meta.db once after Open. It checks pages, key order and checksums, and that
// the summary lists exactly the blocks of the object records, each of them once.
//
// For that, every block and PG has a random weight. Object records add weights to a balance and the
// summary subtracts them, so the balance must end at zero. This takes constant memory and no
// snapshot, which would keep bbolt from reusing pages: an update of a record that the audit has
// passed corrects the balance.
type audit struct {
	db   metaDB
	seed maphash.Seed

	mu      sync.Mutex // held during a step or an update
	bucket  int        // index in buckets
	from    []byte     // the smallest key that was not visited
	balance uint64

	pages pageCheck // follows the records
}

func newAudit(db metaDB) *audit {
	a := &audit{db: db, seed: maphash.MakeSeed()}
	a.balance = a.extentWeight(extent{0, 1}) // the header
	return a
}

// What has a weight.
const (
	weighBoundary = iota
	weighGroup
	weighPGObject
	weighPGBlock
)

func (a *audit) weight(kind, n uint64) uint64 { return maphash.Comparable(a.seed, [2]uint64{kind, n}) }

// extentWeight gives the same sum however blocks are divided into extents.
func (a *audit) extentWeight(e extent) uint64 {
	return a.weight(weighBoundary, e.phys+e.n) - a.weight(weighBoundary, e.phys)
}

func (a *audit) usageWeight(pg uint64, u pgUsage) uint64 {
	return u.objects*a.weight(weighPGObject, pg) + u.blocks*a.weight(weighPGBlock, pg)
}

func (a *audit) recordWeight(bucket byte, k, v []byte) (uint64, error) {
	switch {
	case bucket != bktObj && bucket != bktSummary:
		return 0, nil
	case bucket == bktSummary && len(k) == summaryKeyBytes:
		sum, err := a.summaryWeight(k[0], binary.BigEndian.Uint64(k[1:]), v)
		return -sum, err
	case bucket == bktSummary || len(k) < 8:
		return 0, fmt.Errorf("%w: %s: key %x in bucket %c", ErrCorrupt, metaName, k, bucket)
	}
	o := object{pg: &pgState{id: pgOfKey(k)}, name: string(k[8:])}
	if err := o.decode(v); err != nil {
		return 0, err
	}
	sum := a.usageWeight(binary.BigEndian.Uint64(k), pgUsage{1, uint64(o.used)})
	for e := range o.extents {
		sum += a.extentWeight(e)
	}
	return sum, nil
}

func (a *audit) summaryWeight(kind byte, n uint64, v []byte) (sum uint64, err error) {
	switch kind {
	case keyUsage:
		objects, blocks, err := decodePair(v)
		return a.usageWeight(n, pgUsage{objects, blocks}), err
	case keyCounts:
		for index, count := range groupCounts(n, v) {
			if count == groupBlocks {
				sum += a.extentWeight(extent{index * groupBlocks, groupBlocks})
			} else {
				sum += count * a.weight(weighGroup, index) // its bitmap cancels this
			}
		}
	case keyBitmap:
		g, err := decodeGroup(v)
		if err != nil {
			return 0, err
		}
		sum -= countBits(g[:]) * a.weight(weighGroup, n)
		for i, w := range g {
			for w != 0 {
				first := bits.TrailingZeros64(w)
				length := bits.TrailingZeros64(^(w >> first))
				sum += a.extentWeight(extent{n*groupBlocks + uint64(i*64+first), uint64(length)})
				w &= ^uint64(0) << (first + length)
			}
		}
	}
	return sum, nil
}

// step visits records until more returns false.
func (a *audit) step(more func() bool) (done bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for ; a.bucket < len(buckets); a.bucket, a.from = a.bucket+1, nil {
		bucket, paused := buckets[a.bucket], false
		var bad error
		err := a.db.walk(bucket, bytes.Clone(a.from), func(k, v []byte, err error) bool {
			var w uint64
			if err == nil {
				w, bad = a.recordWeight(bucket, k, v)
			} else if bucket != bktOmap || errors.Is(err, errOrder) { // omap values heal from replicas
				bad = err
			}
			a.balance += w
			a.from = append(append(a.from[:0], k...), 0)
			paused = bad != nil || !more()
			return !paused
		})
		if err != nil || paused {
			return false, errors.Join(err, bad)
		}
	}
	if a.balance != 0 {
		return false, errBalance
	}
	for {
		if done, err := a.pages.step(a.db); done || err != nil || !more() {
			return done, err
		}
	}
}

func (a *audit) finish() error {
	_, err := a.step(func() bool { return true })
	return err
}

// update applies b to the database while the audit may be running.
func (a *audit) update(b *batch) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	change, err := a.changeBy(b)
	if err == nil {
		err = a.db.update(b)
	}
	if err == nil {
		a.balance += change
	}
	return err
}

// changeBy is the weight that b adds to the visited records.
func (a *audit) changeBy(b *batch) (change uint64, err error) {
	if a.bucket == len(buckets) {
		return 0, nil
	}
	for _, bucket := range []byte{bktObj, bktSummary} {
		at, last := slices.Index(buckets, bucket), map[string]pair{}
		for _, p := range b.put[bucket] {
			if at < a.bucket || at == a.bucket && bytes.Compare(p.key, a.from) < 0 {
				last[string(p.key)] = p
			}
		}
		for _, p := range last {
			var before, after uint64
			old, err := a.db.get(bucket, p.key)
			if old != nil {
				before, err = a.recordWeight(bucket, p.key, old)
			}
			if err == nil && p.val != nil {
				after, err = a.recordWeight(bucket, p.key, p.val)
			}
			if err != nil {
				return 0, err
			}
			change += after - before
		}
	}
	return change, nil
}

// auditLoop runs the audit beside the store's work, and fails the store if it finds damage.
func (s *Store) auditLoop() {
	for {
		began := time.Now()
		done, err := s.audit.step(func() bool { return time.Since(began) < auditTurn })
		if err != nil {
			s.mu.Lock()
			s.fail(fmt.Errorf("%w; start the OSD again: it checks all of %s and repairs what it can", err, metaName))
			s.mu.Unlock()
		}
		if done || err != nil {
			return
		}
		select {
		case <-s.stop:
			return
		case <-time.After(auditTurn):
		}
	}
}

// markSuspect needs no sync: if a crash loses the file, the next audit finds the damage again.
func (s *Store) markSuspect() error {
	f, err := s.o.FS.Create(suspectName)
	if errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	return f.Close()
}
