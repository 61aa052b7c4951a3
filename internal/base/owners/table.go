// Package owners has the tables of usage by user and group that are part of recursive statistics.
// docs/internals/quotas.md explains how ranks keep them.
package owners

import (
	"encoding/binary"
	"maps"
	"slices"
)

// Key is a wire.Owner: an id, and its kind in the two lowest bits.
type Key = uint64

// Everyone is the row that counts all inodes, and no bytes.
const Everyone Key = 0

const (
	userKind = 1 + iota
	groupKind
	quotaDirKind
)

// Usage is the value of a row. It is negative in a table that describes a decrease.
type Usage struct{ Bytes, Files int64 }

func (u Usage) plus(v Usage, sign int64) Usage {
	return Usage{u.Bytes + sign*v.Bytes, u.Files + sign*v.Files}
}

// Table is an immutable map from Key to Usage, in its stored form. Each row is three varints: the
// distance from the previous key, bytes and files. No row is zero, so equal tables are equal strings.
type Table string

// Of returns the table that charges u to a user and a group.
func Of(uid, gid uint32, u Usage) Table {
	user, group := Key(uid)<<2|userKind, Key(gid)<<2|groupKind
	b := appendRow(make([]byte, 0, 64), Everyone, Usage{Files: u.Files})
	b = appendRow(b, min(user, group), u)
	return Table(appendRow(b, max(user, group)-min(user, group), u))
}

// QuotaDir returns the table that marks a directory as having a quota.
func QuotaDir(ino uint64) Table { return Table(appendRow(nil, ino<<2|quotaDirKind, Usage{Files: 1})) }

func appendRow(b []byte, distance Key, u Usage) []byte {
	if u == (Usage{}) {
		return b
	}
	return binary.AppendVarint(binary.AppendVarint(binary.AppendUvarint(b, distance), u.Bytes), u.Files)
}

// cursor reads rows. It stops at a truncated one, which fsck then finds missing from the sum.
type cursor struct {
	rest  Table
	key   Key
	usage Usage
	valid bool
}

func (c *cursor) next() bool {
	c.key += c.uvarint()
	c.usage = Usage{c.varint(), c.varint()}
	return c.valid
}

func (c *cursor) uvarint() (n uint64) {
	for i := range min(len(c.rest), binary.MaxVarintLen64) {
		n |= uint64(c.rest[i]&0x7f) << (7 * i)
		if c.rest[i] < 0x80 {
			c.rest, c.valid = c.rest[i+1:], true
			return n
		}
	}
	c.rest, c.valid = "", false
	return 0
}

func (c *cursor) varint() int64 {
	n := c.uvarint()
	return int64(n>>1) ^ -int64(n&1)
}

// All yields the rows by key.
func (t Table) All(yield func(Key, Usage) bool) {
	for c := (cursor{rest: t}); c.next(); {
		if !yield(c.key, c.usage) {
			return
		}
	}
}

// Get returns one row. It reads all rows before it.
func (t Table) Get(key Key) Usage {
	for c := (cursor{rest: t}); c.next() && c.key <= key; {
		if c.key == key {
			return c.usage
		}
	}
	return Usage{}
}

// Plus returns the sum of two tables.
func (t Table) Plus(u Table) Table {
	if t == "" {
		return u
	}
	return t.merge(u, +1)
}

// Minus returns their difference.
func (t Table) Minus(u Table) Table { return t.merge(u, -1) }

func (t Table) merge(u Table, sign int64) Table {
	if u == "" {
		return t
	}
	out, last := make([]byte, 0, 128), Key(0)
	out = slices.Grow(out, len(t)+len(u))
	a, b := cursor{rest: t}, cursor{rest: u}
	a.next()
	b.next()
	for a.valid || b.valid {
		key, sum := b.key, Usage{}
		if a.valid && (!b.valid || a.key <= key) {
			key, sum = a.key, a.usage
			a.next()
		}
		if b.valid && b.key == key {
			sum = sum.plus(b.usage, sign)
			b.next()
		}
		if sum != (Usage{}) {
			out, last = appendRow(out, key-last, sum), key
		}
	}
	return Table(out)
}

// Digest is a linear checksum: that of a sum of tables is the sum of theirs. So a sum can be checked
// in constant memory.
func (t Table) Digest() (sum uint64) {
	for key, u := range t.All {
		sum += weight(2*key)*uint64(u.Bytes) + weight(2*key+1)*uint64(u.Files)
	}
	return sum
}

// weight is the finalizer of SplitMix64, made odd.
func weight(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31 | 1
}

// Sum adds up many tables, each at a cost by its own size.
type Sum map[Key]Usage

// Add adds t.
func (s Sum) Add(t Table) {
	for key, u := range t.All {
		s[key] = s[key].plus(u, +1)
	}
}

// Table returns the sum.
func (s Sum) Table() Table {
	var out []byte
	var last Key
	for _, key := range slices.Sorted(maps.Keys(s)) {
		if s[key] != (Usage{}) {
			out, last = appendRow(out, key-last, s[key]), key
		}
	}
	return Table(out)
}
