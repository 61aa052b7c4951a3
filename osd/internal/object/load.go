package object

import (
	"errors"
	"hash/crc32"

	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// Want names what Load reads of an object: all of it, one part, or pieces.
type Want struct {
	Name string
	// Part asks for data, xattrs and the first part of the omap, or with After for the next part.
	Part  bool
	After string
	// Pieces, unless empty, asks for those of these blocks and keys that are readable.
	Pieces wire.Pieces
}

// Loaded is a copy that Load has read. It names unreadable data in Bad, and keys in BadKeys.
type Loaded struct {
	wire.ObjCopy
	More bool   // the omap has further parts
	CRC  uint32 // crc32c of Data
	Err  error  // ErrLarge, ErrChanging, or the omap cannot be listed

	Patch   bool                 // it has only the wanted pieces
	Earlier []wire.EarlierPieces // the same pieces in its layers
}

// Sound reports whether everything was readable.
func (l *Loaded) Sound() bool { return l.Err == nil && !l.Damaged() }

// Bytes is about the size of the copy in a message.
func (l *Loaded) Bytes() uint64 { return l.DataLen() + OmapBytes(l.Omap) }

// ErrChanging means that an object was written while it was read. Load gives it only on a replica,
// which cannot make writes wait.
var ErrChanging = errors.New("the object was written while it was read")

// freeReads is how often Load reads an object that keeps changing before it holds its writes.
const freeReads = 2

// Load reads objects outside the core, and passes them to then in a later step. They are as the
// store has them in that step.
//
// It reads a prefix of wants, at least one. It stops after about budget bytes, an error, a part
// that is not the last, or more than MaxOmapCopy bytes of omaps.
func (c *Collection) Load(class sched.Class, wants []Want, budget uint64, then func([]Loaded)) {
	var got []Loaded
	c.disk.Read(class, func() {
		size, omaps := uint64(0), uint64(0)
		for _, w := range wants {
			l := c.Read(w)
			got = append(got, l)
			size, omaps = size+l.Bytes(), omaps+OmapBytes(l.Omap)
			if size >= budget || l.Err != nil || l.More || omaps > c.MaxOmapCopy() {
				return
			}
		}
	}, func() { c.refresh(wants, got, 1, then) })
}

// LoadOne is Load for one object.
func (c *Collection) LoadOne(class sched.Class, w Want, then func(*Loaded)) {
	c.Load(class, []Want{w}, 0, func(got []Loaded) { then(&got[0]) })
}

// refresh reads again what was written while it was read.
func (c *Collection) refresh(wants []Want, got []Loaded, reads int, then func([]Loaded)) {
	stale := c.stale(got)
	again := func() {
		for _, i := range stale {
			got[i] = c.Read(wants[i])
		}
	}
	switch {
	case len(stale) == 0:
		then(got)
	case reads < freeReads:
		c.disk.Read(sched.Urgent, again, func() { c.refresh(wants, got, reads+1, then) })
	default:
		c.holds.take(wants[:len(got)])
		c.disk.Read(sched.Urgent, again, func() {
			for _, i := range c.stale(got) {
				got[i].Err = ErrChanging
			}
			then(got)
			c.holds.release(wants[:len(got)])
		})
	}
}

// stale lists the copies whose objects were written since. A copy has the version that the object
// had before the read began. Versions only rise within an interval, and a new interval cancels the
// job, so an object that still has that version was not written.
func (c *Collection) stale(got []Loaded) (stale []int) {
	for i := range got {
		st, exists := c.Stat(got[i].Name)
		if c.rules.outdated(st, exists, &got[i]) {
			stale = append(stale, i)
		}
	}
	return stale
}

// Read reads one copy, and waits for the disk.
func (c *Collection) Read(w Want) (l Loaded) {
	c.Prefetch(w.Name)
	if whole, ok := c.rules.wholeForChangedKey(c, w); ok {
		return whole
	}
	l.Patch = !w.Pieces.None()
	switch {
	case !w.Pieces.None():
		l.ObjCopy = c.pieces(w.Name, w.Pieces)
		l.Earlier = c.earlier(w.Name, w.Pieces)
	case w.Part:
		l.ObjCopy, l.More, l.Err = c.copyUpTo(w.Name, w.After, uint64(c.env.OmapPart))
	default:
		var more bool
		if l.ObjCopy, more, l.Err = c.copyUpTo(w.Name, "", c.MaxOmapCopy()); more {
			l.Err = ErrLarge
		}
	}
	l.CRC = crc32.Checksum(l.Data, castagnoli)
	return l
}

// FindDamage reads an object outside the core, and passes its damaged blocks and keys to then.
// The object may have been written since.
func (c *Collection) FindDamage(name string, then func(wire.Pieces)) {
	var bad wire.Pieces
	c.disk.Read(sched.Urgent, func() { bad = c.Unreadable(name) }, func() { then(bad) })
}
