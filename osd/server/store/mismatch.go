package store

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/repairlog"
	"github.com/capstan-fs/capstan/wire"
)

// A store whose blocks are from another time than its directory has current records that lead to wrong bytes.
// No comparison of versions would show that. So Open reads all data once, and marks what the disk lacks.
// It deletes nothing, since the good blocks of an object may be the last ones.

// shardSumXattr says that a shard is complete, and is what an audit compares (osd/internal/shards).
const shardSumXattr = "ec.crc"

// checkedBlocks is the most that the check reads at once.
const checkedBlocks = 256

var zeroBlockSum = crc32.Checksum(make([]byte, BlockBytes), castagnoli)

// noteWrite keeps the last replayed write that can show an image. Blocks of zeros cannot, since unused space has them too.
func (p *pairing) noteWrite(refs []ref) {
	if telling := slices.DeleteFunc(slices.Clone(refs), func(r ref) bool { return r.crc == zeroBlockSum }); len(telling) > 1 {
		p.lastWrite = telling
	}
}

// lacksMost reports whether the disk returns wrong bytes for most blocks of a large write. That tells an image from
// a bad sector. It is for the writes since the last checkpoint, which no token covers.
func (s *Store) lacksMost(refs []ref) bool {
	block, wrong := make([]byte, BlockBytes), 0
	for i, r := range refs {
		if _, err := s.data.f.ReadAt(block, int64(r.phys)*BlockBytes); err == nil && badIn(block, refs[i:i+1]) >= 0 {
			wrong++
		}
	}
	return wrong > len(refs)/2
}

// markMismatch precedes the store's goroutines. Its checkpoints limit the marks that are in memory.
func (s *Store) markMismatch() error {
	if s.o.Log != nil {
		s.o.Log.Warn().Msg("the blocks may be from another time than the database, so all data is read before the OSD boots")
	}
	buffer := make([]byte, checkedBlocks*BlockBytes)
	marked := 0
	for _, id := range s.PGs() {
		for after := ""; ; {
			page, err := s.listLocked(s.pg(id), after, s.o.DirtyObjects)
			if err != nil {
				return err
			}
			if len(page) == 0 {
				break
			}
			after = page[len(page)-1].Name
			n, err := s.markLacking(s.pg(id), page, buffer)
			if err == nil && n > 0 {
				err = s.storeMarks()
			}
			if err != nil {
				return err
			}
			marked += n
		}
	}
	if marked > 0 && !s.o.simulated() {
		text := fmt.Sprintf("%s is from another time than %s, as after the restore of one disk; it lacks data of %d objects, which are to be copied again",
			cmp.Or(s.o.Device, blockName), metaName, marked)
		if err := repairlog.Add(s.dir, text); err != nil && !noRoom(err) {
			return err
		}
	}
	s.pairing.mismatched = false
	return s.storeMarks()
}

func (s *Store) storeMarks() error {
	s.moved = true // the log has none of them
	return s.checkpoint()
}

// markLacking marks those of some objects that have a bad block, and counts them.
func (s *Store) markLacking(p *pgState, objects []wire.ObjVersion, buffer []byte) (marked int, _ error) {
	for _, listed := range objects {
		o, err := s.object(p, listed.Name)
		if err != nil {
			return marked, err
		}
		if s.hasAllBlocks(o, buffer) {
			continue
		}
		marked++
		s.touch(o)
		if p.id.Pool&shardPools != 0 {
			delete(o.xattrs, shardSumXattr)
			p.setMeta(shardsSalvagedKey, []byte{1})
		} else {
			o.version = voided(o.version)
			p.setPhase(phaseSalvaged)
		}
	}
	return marked, nil
}

// voided returns a version of no entry, so that recovery copies the object again. Two marked copies of different
// versions still differ.
func voided(v wire.Version) wire.Version { return wire.Version{N: v.Interval<<40 ^ v.N} }

func (s *Store) hasAllBlocks(o *object, buffer []byte) bool {
	refs := slices.DeleteFunc(slices.Clone(o.refs), func(r ref) bool { return r.phys == 0 })
	for len(refs) > 0 {
		n := 1
		for n < min(len(refs), checkedBlocks) && refs[n].phys == refs[0].phys+uint64(n) {
			n++
		}
		run := buffer[:n*BlockBytes]
		if _, err := s.data.f.ReadAt(run, int64(refs[0].phys)*BlockBytes); err != nil || badIn(run, refs[:n]) >= 0 {
			return false
		}
		refs = refs[n:]
	}
	return true
}
