package snapio

import (
	"cmp"
	"errors"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

const notFound = uint32(syscall.ENOENT)

// cloneOp is one operation on an object of a file with origins.
type cloneOp struct {
	*Files
	file
	osds  Objecter
	ino   wire.Ino
	index uint64
	obj   wire.ObjectID
	ops   []wire.ObjOp
	opt   objecter.Options
}

// provided returns how many bytes of an object an origin may provide. None provides more than the first.
func (c *cloneOp) provided(origin int, index uint64) uint64 {
	return c.layout.Below(index, c.origins[origin].Size)
}

// start tries the file's own object first.
func (c *cloneOp) start(mutates bool, done func(objecter.Result, error)) {
	opt := c.opt
	if c.ops[len(c.ops)-1].Kind == wire.ObjRemove { // that would uncover the origin
		c.ops = []wire.ObjOp{{Kind: wire.ObjCreate}, {Kind: wire.ObjRemove}, {Kind: wire.ObjCreate}}
	} else {
		opt.Existing = mutates && !c.overwritesAll()
	}
	c.osds.Submit(c.obj, c.ops, opt, func(r objecter.Result, err error) {
		switch {
		case err != nil || r.Errno != notFound:
			done(r, err)
		case mutates:
			go func() { done(c.copyAndWrite()) }()
		default:
			go func() { done(c.readOrigins(c.ops)) }()
		}
	})
}

func (c *cloneOp) overwritesAll() bool {
	end := uint64(0)
	for _, op := range c.ops {
		if op.Kind != wire.ObjWrite || op.Off != end {
			return false
		}
		end += uint64(len(op.Data))
	}
	return end >= c.provided(0, c.index)
}

func (c *cloneOp) call(obj wire.ObjectID, ops []wire.ObjOp, opt objecter.Options) (r objecter.Result, err error) {
	ended := make(chan struct{})
	c.osds.Submit(obj, ops, opt, func(result objecter.Result, failure error) {
		r, err = result, failure
		close(ended)
	})
	<-ended
	return r, err
}

func (c *cloneOp) callOrigin(i int, ops []wire.ObjOp) (objecter.Result, error) {
	o := c.origins[i]
	opt := objecter.Options{Barrier: c.opt.Barrier, Snap: o.Snap, Ticket: c.tickets.Of(ticketKey(c.ino, i))}
	return c.call(wire.DataObject(c.obj.Pool, o.Ino, c.index), ops, opt)
}

// readOrigins runs reads on the first origin that has the object, as far as that provides it.
func (c *cloneOp) readOrigins(ops []wire.ObjOp) (objecter.Result, error) {
	for i := 0; i < len(c.origins) && c.provided(i, c.index) > 0; i++ {
		size, clipped := c.provided(i, c.index), slices.Clone(ops)
		for k := range clipped {
			clipped[k].Len = min(ops[k].Len, size-min(size, ops[k].Off))
		}
		if r, err := c.callOrigin(i, clipped); err != nil || r.Errno != notFound {
			for k := range r.Ops { // the version is that of the absent object
				res := &r.Ops[k]
				res.Size, res.Allocated, res.Version = min(res.Size, size), min(res.Allocated, extent.Between(0, size).Space()), wire.Version{}
			}
			return r, err
		}
	}
	return objecter.Result{Errno: notFound}, nil
}

func (c *cloneOp) copyAndWrite() (objecter.Result, error) {
	_, err, _ := c.copying.Do(c.obj.Name, func() (any, error) { return nil, c.copyObject() })
	if errno, refused := errors.AsType[syscall.Errno](err); refused {
		return objecter.Result{Errno: uint32(errno)}, nil
	} else if err != nil {
		return objecter.Result{}, err
	}
	return c.call(c.obj, c.ops, c.opt)
}

// copyObject creates the object in one operation. If another host is first, its copy counts.
func (c *cloneOp) copyObject() error {
	c.copies <- struct{}{}
	defer func() { <-c.copies }()
	steps, err := c.planCopy()
	if errors.Is(err, syscall.EIO) {
		steps, err = c.planDamagedCopy()
	}
	if errors.Is(err, syscall.ENOENT) { // it is a hole in all origins
		return nil
	} else if err != nil {
		return err
	}
	if err := failureOf(c.call(c.obj, steps, c.opt)); !errors.Is(err, syscall.EEXIST) {
		return err
	}
	return nil
}

func failureOf(r objecter.Result, err error) error {
	if err == nil && r.Errno != 0 {
		return syscall.Errno(r.Errno)
	}
	return err
}

// planCopy returns the steps that create the object with the data of its origin.
func (c *cloneOp) planCopy() ([]wire.ObjOp, error) {
	r, err := c.readOrigins([]wire.ObjOp{{Kind: wire.ObjExtents, Len: wire.MaxCloneObject}, {Kind: wire.ObjRead, Len: wire.MaxCloneObject}})
	if err := failureOf(r, err); err != nil {
		return nil, err
	}
	extents, err := wire.Extents(r.Ops[0].Data)
	if err != nil {
		return nil, err
	}
	data, ops := r.Ops[1].Data, []wire.ObjOp{{Kind: wire.ObjCreate, Excl: true}}
	if r.Ops[0].More { // the origin is from an older copy of its PG, so the clone stays on the list of damage
		ops = append(ops, wire.ObjOp{Kind: wire.ObjMarkLost, Excl: true})
	}
	room := wire.MaxObjOps - len(ops)
	for i, e := range extents[:min(len(extents), room)] {
		end := min(e.Off+e.Len, uint64(len(data)))
		if i == room-1 { // further holes are filled
			end = uint64(len(data))
		}
		ops = append(ops, objio.Write(e.Off, data[min(e.Off, end):end]))
	}
	return ops, nil
}

// list merges the listings of the file and its origins.
func (c *cloneOp) list() (r objecter.Result, err error) {
	from, to := c.ops[0].Off, c.ops[0].Off+c.ops[0].Len
	all := wire.ObjListing{Next: to}
	for i := -1; i < len(c.origins); i++ {
		switch {
		case i >= 0:
			r, err = c.callOrigin(i, c.ops)
		case InSnapshot(c.ino):
			continue
		default:
			r, err = c.call(c.obj, c.ops, c.opt)
		}
		if err != nil || r.Errno != 0 {
			return r, err
		}
		l, err := wire.DecodeListing(r.Ops, from, to)
		all.Next = min(all.Next, l.Next)
		if err != nil {
			return r, err
		}
		for _, o := range l.Objects {
			if i >= 0 {
				o.Size = min(o.Size, c.provided(i, o.Index))
				o.Allocated = min(o.Allocated, extent.Between(0, o.Size).Space())
			}
			all.Objects = append(all.Objects, o)
		}
	}
	slices.SortStableFunc(all.Objects, func(a, b wire.ListedObject) int { return cmp.Compare(a.Index, b.Index) })
	all.Objects = slices.CompactFunc(all.Objects, func(a, b wire.ListedObject) bool { return a.Index == b.Index })
	all.Objects = slices.DeleteFunc(all.Objects, func(o wire.ListedObject) bool { return o.Index >= all.Next || o.Size == 0 })
	return objecter.Result{Ops: all.Results()}, nil
}
