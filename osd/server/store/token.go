package store

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
)

// The blocks and the directory of a store may be on two disks, of which one can come back from an image. So each
// checkpoint that stores objects with data writes a random token to block 0, and then to meta.db. Block 0 also
// keeps the token before it. If it lacks that of meta.db, the two are from different times (mismatch.go).
//
// A crash between the two writes leaves the earlier token in both places. While the store is mismatched, block 0
// is not written, so a crash then makes the next start find the same.

// tokenKey names the token in bktState. A store of 0.6.0 has none.
const tokenKey = "token"

// tokenSlots are in separate sectors, so that a torn write spares the token that meta.db has.
var tokenSlots = [2]int{512, 1024}

// pairing ties meta.db to the blocks. Only Open and the checkpoint under way use it.
type pairing struct {
	head       []byte // block 0
	token      uint64 // of meta.db; 0: none
	lastWrite  []ref  // the last large write that Open has replayed
	mismatched bool
}

// slot returns the index of the slot that has the token, or -1.
func (p *pairing) slot() int {
	return slices.IndexFunc(tokenSlots[:], func(at int) bool { return binary.LittleEndian.Uint64(p.head[at:]) == p.token })
}

// loadToken compares the token of meta.db with those of the blocks.
func (s *Store) loadToken() error {
	rec, err := s.meta.get(bktState, []byte(tokenKey))
	if err != nil {
		return err
	}
	p := pairing{head: make([]byte, BlockBytes)}
	if len(rec) == 8 {
		p.token = binary.LittleEndian.Uint64(rec)
	}
	if _, err := s.data.f.ReadAt(p.head, 0); err != nil && (s.o.Device == "" || !isDamage(err)) {
		return fmt.Errorf("%s: %w", blockName, err)
	} else if err != nil { // a device has nothing else there, and the next token mends the block
		clear(p.head)
	}
	p.mismatched = p.token != 0 && p.slot() < 0
	s.pairing = p
	return nil
}

// renewToken adds a new token to a checkpoint whose blocks are durable.
func (s *Store) renewToken(c *checkpoint) error {
	p := &s.pairing
	if !c.hasData && p.token != 0 && p.slot() >= 0 && !p.mismatched {
		return nil
	}
	token := binary.LittleEndian.AppendUint64(nil, rand.Uint64()|1)
	if !p.mismatched {
		copy(p.head[tokenSlots[(p.slot()+1)%len(tokenSlots)]:], token)
		err := s.data.write(extent{0, 1}, p.head)
		if err == nil {
			err = s.data.sync()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", blockName, err)
		}
	}
	p.token = binary.LittleEndian.Uint64(token)
	c.batch.set(bktState, []byte(tokenKey), token)
	return nil
}
