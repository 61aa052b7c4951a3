package client

import (
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/wire"
)

const (
	// shortRange is the longest range whose objects are all addressed without a listing.
	shortRange = 8
	// objectBatch is how many objects one call addresses at a time.
	objectBatch = 128
)

// listObjects returns the first existing objects of in with indexes in [from, to), up to about perPG
// of each PG. The lock is dropped meanwhile.
func (c *Client) listObjects(k *Caller, in *Inode, from, to uint64, perPG uint32) (wire.ObjListing, error) {
	if to-from > shortRange {
		res, err := c.callObjects(k, in, []uint64{from}, func(uint64) []wire.ObjOp { return wire.ListObjects(from, to, perPG) })
		switch {
		case err == nil && res[0] != nil:
			return wire.DecodeListing(res[0], from, to)
		case err != nil && err != syscall.EINVAL && err != syscall.EOPNOTSUPP:
			return wire.ObjListing{}, err
		}
		// An OSD of an earlier release cannot list.
	}
	l := wire.ObjListing{Next: min(to, from+objectBatch)}
	indexes := indexRange(from, l.Next)
	res, err := c.callObjects(k, in, indexes, func(uint64) []wire.ObjOp { return []wire.ObjOp{{Kind: wire.ObjStat}} })
	for i, r := range res {
		if len(r) > 0 {
			l.Objects = append(l.Objects, wire.ListedObject{Index: indexes[i], Size: r[0].Size, Allocated: r[0].Allocated})
		}
	}
	return l, err
}

// objectsWithData returns the first indexes in [from, to) whose objects may hold data, and where to go on.
func (c *Client) objectsWithData(k *Caller, in *Inode, from, to uint64, perPG uint32) (indexes []uint64, next uint64, err error) {
	if to-from <= shortRange {
		return indexRange(from, to), to, nil
	}
	l, err := c.listObjects(k, in, from, to, perPG)
	for _, o := range l.Objects {
		indexes = append(indexes, o.Index)
	}
	return indexes, l.Next, err
}

func indexRange(from, to uint64) (indexes []uint64) {
	for i := from; i < to; i++ {
		indexes = append(indexes, i)
	}
	return indexes
}

// callObjects sends one vector to each of some objects of in and waits for the results, which are nil
// for an absent object. The lock is dropped meanwhile.
func (c *Client) callObjects(k *Caller, in *Inode, indexes []uint64, vector func(index uint64) []wire.ObjOp) ([][]wire.ObjResult, error) {
	in.inline.max = 0 // it may write
	o, pool, barrier := c.objects, in.layout.Pool, c.barrier
	c.unlockFlush()
	g, results, mutates := newGather(len(indexes)), make([][]wire.ObjResult, len(indexes)), false
	for i, index := range indexes {
		obj, ops := wire.DataObject(pool, in.ino, index), vector(index)
		mutates = mutates || slices.ContainsFunc(ops, func(op wire.ObjOp) bool { return op.Kind.Mutates() })
		o.Submit(obj, ops, barrier, func(errno uint32, res []wire.ObjResult, err error) {
			if errno == uint32(syscall.ENOENT) {
				errno, res = 0, nil
			}
			results[i] = res
			g.end(objErr(obj, errno, err))
		})
	}
	k.why = reason{kind: waitObjects, ino: in.ino}
	err := c.sleep(k, g.done)
	c.mu.Lock()
	if err == nil {
		err = g.err
	} else if mutates {
		c.outlives(in, g, in.blocks.forget)
	}
	if err != nil {
		return nil, err
	}
	return results, nil
}
