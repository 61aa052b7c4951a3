package coder

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/erasure"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/wire"
)

// action is what a task does to an object.
type action uint8

const (
	none action = iota
	encode
	decode
	move
	confirm // the second half of a move
	check
	compress // encode, with an attempt to compress
	expand   // encode what is compressed now
)

const (
	// An object is encoded again once this part of it is replicated.
	localPart = 8
	// While the cluster is nearly full, data rests no longer than this.
	pressedRestNs = 5 * second
)

func (c *Coder) code() erasure.Code { return erasure.Code{K: c.basis.coding.K, M: c.basis.coding.M} }

func (c *Coder) costs() erasure.Costs {
	return erasure.Costs{Code: c.code(), Replicas: c.basis.replicas}
}

// obsolete reports whether the pool's settings rule a generation out, or its shards take no less room
// than replicas of the blocks that are left of it.
func (c *Coder) obsolete(m *blockmap.Map) bool {
	coding := c.basis.coding
	shardBytes := uint64(len(m.Shards)) * m.ShardBytes()
	return !coding.On() || m.Code() != c.code() || m.Compressed() && !coding.Compresses() ||
		shardBytes >= uint64(c.basis.replicas)*m.Bytes()
}

// decide sets the conversion that an object needs, and how many bytes wait for it.
func (c *Coder) decide(name string, s *objectState) {
	m, coded := s.blocks, uint64(0)
	if m != nil {
		coded = m.Bytes()
	}
	s.data = s.Allocated + coded
	obsolete := m != nil && c.obsolete(m)
	overwritten := s.Allocated*localPart >= s.data
	s.stale = obsolete || overwritten

	large := c.basis.coding.On() && s.data >= c.Shared.MinBytes
	encodes := large && c.costs().CodingSaves(s.Size, s.data)
	compresses := large && c.basis.coding.Compresses() && c.costs().WorthTrying(s.Size, s.data)
	switch {
	case compresses && (s.stale && (encodes || m != nil) || !c.rules.tried(name, s)):
		s.conversion, s.waiting = compress, s.data
	case encodes && s.stale && m.Compressed():
		s.conversion, s.waiting = expand, s.data
	case encodes && obsolete:
		s.conversion, s.waiting = encode, s.data
	case encodes && overwritten:
		s.conversion, s.waiting = encode, s.Allocated
	case obsolete:
		s.conversion, s.waiting = decode, coded
	}
}

// tried reports whether the object is compressed, or has failed to shrink as it is now.
func (c *Coder) tried(name string, s *objectState) bool {
	if m := s.blocks; m != nil {
		return m.Compressed() || m.Tried
	}
	return c.Objects.Tried(name, s.Version)
}

func (c *Coder) restNs() int64 {
	switch {
	case !c.basis.coding.On():
		return 0
	case c.env.Map.NearFull:
		return min(c.Shared.RestNs, pressedRestNs)
	}
	return c.Shared.RestNs
}

// obstacle says why objects cannot be encoded or decoded now, or is empty.
func (c *Coder) obstacle(a action) string {
	if c.Set.BelowMinSize() {
		return "the PG is below min_size"
	}
	if c.Outdated() {
		return "the PG is outdated"
	}
	if m := c.env.Map; (a == decode || a == expand) && (m.NearFull || m.Full || !c.HasRoom(0)) {
		return "an OSD is nearly full"
	}
	if a == decode {
		return ""
	}
	if n := c.basis.coding.K + c.basis.coding.M; len(c.wanted) < n {
		return fmt.Sprintf("there are places for only %d of %d shards", len(c.wanted), n)
	}
	for _, id := range c.wanted {
		if !c.env.Map.OSDs[id].Up {
			return fmt.Sprintf("osd.%d is down", id)
		}
	}
	return ""
}

// addsToKeptShards reports whether to convert an object now would take more room than it frees, because
// the PG must keep its present shards (R13). A change of the profile is exempt, since the object may need
// the new one for its protection.
func (c *Coder) addsToKeptShards(s objectState) bool {
	m := s.blocks
	if m == nil || !c.basis.coding.On() || m.Code() != c.code() {
		return false
	}
	isKept := func(shard blockmap.Shard) bool { return c.mayBeNamedElsewhere(shard.ID) }
	takes := uint64(len(m.Shards)) * m.Code().ShardBytes(s.Size)
	frees := uint64(c.basis.replicas) * s.Allocated
	return takes > frees && slices.ContainsFunc(m.Shards, isKept)
}

// usualConversion is the one that the pool's setting asks for.
func (c *Coder) usualConversion() action {
	if c.basis.coding.On() {
		return encode
	}
	return decode
}

// transfer puts a shard on another holder.
type transfer struct {
	index    int
	to       wire.Member
	rebuilds bool // the old copy cannot be read
}

func (c *Coder) member(id wire.OSDID) wire.Member {
	return wire.Member{ID: id, UUID: c.env.Map.OSDs[id].UUID}
}

// transfers plans what can be done now to bring the shards of one object to the PG's holders. The
// shards with the given ids are damaged.
//
// A shard that cannot be read is rebuilt on any free holder, which only adds protection. Those that
// can be read move all together or not at all, since a mixture of the old and the new holders might
// crowd one failure domain (EC7). They can wait, so a plan never has both kinds.
func (c *Coder) transfers(code erasure.Code, shards []blockmap.Shard, damaged []wire.Version) (plan []transfer) {
	var dead, misplaced []int
	free, up := slices.Clone(c.wanted), 0
	for i, s := range shards {
		state, bad := c.holderState(s.Holder), slices.Contains(damaged, s.ID)
		if state == unasked {
			up++
		}
		switch at := slices.Index(free, s.Holder.ID); {
		case at >= 0 && state != gone:
			free = slices.Delete(free, at, at+1)
			if bad && state == unasked {
				plan = append(plan, transfer{i, s.Holder, true})
			}
		case bad || state != unasked:
			dead = append(dead, i)
		default:
			misplaced = append(misplaced, i)
		}
	}
	if !c.rules.mayRebuild(up, code.K) {
		return nil
	}
	free = slices.DeleteFunc(free, func(id wire.OSDID) bool { return !c.env.Map.OSDs[id].Up })
	leaving, rebuilds := dead, len(plan)+len(dead) > 0
	if !rebuilds && code == c.code() && len(c.wanted) == len(shards) && len(free) == len(misplaced) {
		leaving = misplaced
	}
	for n, i := range leaving[:min(len(leaving), len(free))] {
		plan = append(plan, transfer{i, c.member(c.rules.newHolder(free, n)), rebuilds})
	}
	return plan
}

// describeHolders changes whenever work that has failed deserves another attempt.
func (c *Coder) describeHolders() string {
	text := fmt.Append(nil, c.env.Map.NearFull, c.basis, c.wanted, c.KeepsBefore())
	for _, id := range c.holderIDs() {
		o := c.env.Map.OSDs[id]
		text = fmt.Append(text, id, o.Up, o.In, o.BootEpoch)
	}
	return string(text)
}
