package object

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/wire"
)

// Change changes one object in a transaction. It has the fields of osd.ObjTxn.
type Change struct {
	Name    string
	Version wire.Version
	Remove  bool
	Replace bool
	Muts    []wire.ObjOp
}

// ChangeOf turns the steps of a log entry into a change.
func ChangeOf(name string, after wire.Version, muts []wire.ObjOp) Change {
	t := Change{Name: name, Version: after, Muts: muts}
	for i := len(t.Muts) - 1; i >= 0; i-- {
		if t.Muts[i].Kind == wire.ObjRemove {
			if i == len(t.Muts)-1 {
				return Change{Name: name, Remove: true}
			}
			t.Replace, t.Muts = true, t.Muts[i+1:]
			break
		}
	}
	return t
}

// Install replaces an object with a copy.
func Install(c *wire.ObjCopy) Change {
	if c.Absent {
		return Change{Name: c.Name, Remove: true}
	}
	t := Change{Name: c.Name, Version: c.Version, Replace: true}
	t.Muts = append(t.Muts, wire.ObjOp{Kind: wire.ObjTruncate, Off: c.Size})
	at := c.Data
	for _, e := range c.Extents {
		t.Muts = append(t.Muts, wire.ObjOp{Kind: wire.ObjWrite, Off: e.Off, DataLen: uint32(e.Len), Data: at[:e.Len:e.Len]})
		at = at[e.Len:]
	}
	for _, e := range c.Bad {
		t.Muts = append(t.Muts, wire.ObjOp{Kind: wire.ObjDamage, Off: e.Off, Len: e.Len})
	}
	for _, kv := range c.Xattrs {
		t.Muts = append(t.Muts, wire.ObjOp{Kind: wire.ObjSetXattr, Key: kv.Key, DataLen: uint32(len(kv.Val)), Data: kv.Val})
	}
	if len(c.Omap) > 0 {
		t.Muts = append(t.Muts, wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: c.Omap})
	}
	if len(c.BadKeys) > 0 {
		t.Muts = append(t.Muts, wire.ObjOp{Kind: wire.ObjOmapDamage, Keys: c.BadKeys})
	}
	return t
}

// InstallSummed is Install with the checksums of the blocks of the copy's data, which spares the
// store computing them.
func InstallSummed(c *wire.ObjCopy, sums []uint32) Change {
	t := Install(c)
	if !c.Absent {
		wire.CutSums(t.Muts[1:1+len(c.Extents)], 0, sums)
	}
	return t
}

// InstallPart adds a part of a copy to an existing object, and keeps that object's size.
func InstallPart(c *wire.ObjCopy) Change {
	t := Install(c)
	t.Replace = false
	t.Muts = slices.DeleteFunc(t.Muts, func(m wire.ObjOp) bool { return m.Kind == wire.ObjTruncate })
	return t
}

// BlockBytes is the stores' unit of allocation and of checksums.
const BlockBytes = 4096

// Growth is the most space that steps can take. Each block that they touch may need a new one,
// because the old block is freed later.
func Growth(muts []wire.ObjOp) (n uint64) {
	for i := range muts {
		if m := &muts[i]; m.Kind == wire.ObjWrite && m.DataLen > 0 {
			n += (uint64(m.DataLen)/BlockBytes + 2) * BlockBytes
		}
	}
	return n
}

// CopyGrowth is the most space that a copy can take.
func CopyGrowth(c *wire.ObjCopy) uint64 {
	return c.DataLen() + 2*BlockBytes*uint64(len(c.Extents))
}

// OnlyShortens reports whether steps truncate an object and write nothing. A rank sends those after it
// has confirmed the file's new size, so damage must not make them fail.
func OnlyShortens(muts []wire.ObjOp) bool {
	other := func(m wire.ObjOp) bool {
		return m.Kind != wire.ObjTruncate && m.Key != lostdata.Xattr && m.Key != layers.HeadXattr
	}
	return len(muts) > 0 && !slices.ContainsFunc(muts, other)
}
