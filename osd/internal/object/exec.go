package object

import (
	"bytes"
	"errors"

	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/wire"
)

// Linux error numbers, as they appear in replies.
const (
	ENOENT    = 2
	EIO       = 5
	E2BIG     = 7
	EAGAIN    = 11
	EEXIST    = 17
	EINVAL    = 22
	EFBIG     = 27
	ENOSPC    = 28
	ERANGE    = 34
	ENODATA   = 61
	ECANCELED = 125
)

const (
	// omapAnswer is about the most bytes of pairs in one reply.
	omapAnswer = 4 << 20
	// maxWriteResult limits the data that a mutating vector returns. The dedup table keeps it.
	maxWriteResult = 64 << 10
	// maxLogged limits the pairs, keys and xattrs of one vector. They pass through the store's
	// log, and the smallest log takes 12 MiB at once.
	maxLogged = 8 << 20
)

// Result is the outcome of a vector of steps. Nothing has been changed yet.
type Result struct {
	Before   Stat // zero if the object did not exist
	Existed  bool
	Head     layers.Head
	Stored   wire.Version // of the object in the store, which keeps a removed one for its layers
	Errno    uint32
	Lost     bool // the EIO is for bytes that were lost with their PG, so no replica can help
	Results  []wire.ObjResult
	Data     [][]byte
	Muts     []wire.ObjOp // the change, as steps that replicas can apply without reading
	Deferred []DeferredRead
}

// DeferredRead is an element of Result.Data that has still to come from the disk.
type DeferredRead struct {
	Index int
	Read  Later
}

// exec is a vector being run. A step sees existence, size and xattrs as earlier steps left them,
// and data and omap as they were before the vector.
type exec struct {
	Result
	c       *Collection
	name    string
	exists  bool
	size    uint64
	xattrs  map[string][]byte // nil value: removed
	fresh   bool              // removed in this vector
	logged  uint64            // bytes of pairs, keys and xattrs in Muts
	aside   bool              // reads may be deferred
	started Later             // by the current step
	lost    lostdata.Ranges   // as earlier steps left them
}

// Exec runs a vector on the newest state of an object.
func (c *Collection) Exec(name string, ops []wire.ObjOp, reads Reads) Result {
	before, existed := c.Stat(name)
	x := exec{c: c, name: name, aside: reads != ReadNow}
	if x.Stored = before.Version; existed {
		var err error
		if x.Head, err = c.Head(name); err != nil {
			return Result{Before: before, Stored: x.Stored, Errno: EIO}
		} else if x.Head.Removed {
			before, existed = Stat{}, false
		} else {
			x.lost = c.Lost(name)
		}
	}
	// A view must know its needs in the step.
	if _, viewed := c.store.(*View); reads == ReadLate && !viewed && len(x.lost) == 0 && len(ops) == 1 && ops[0].Kind == wire.ObjRead && ops[0].Off < before.Size {
		if n := min(ops[0].Len, before.Size-ops[0].Off); n > lateBytes && n <= wire.MaxOpData {
			return c.readLate(name, before, ops[0].Off, n)
		}
	}
	x.Before, x.Existed = before, existed
	x.exists, x.size = x.Existed, x.Before.Size
	lost := x.lost
	x.run(ops)
	x.storeLost(lost)
	return x.Result
}

func (x *exec) run(ops []wire.ObjOp) {
	x.Results = make([]wire.ObjResult, len(ops))
	mutates, out := false, 0
	for i := range ops {
		mutates = mutates || ops[i].Kind.Mutates()
	}
	limit := wire.MaxOpData
	if mutates {
		limit = maxWriteResult
	}
	for i := range ops {
		r := &x.Results[i]
		e := x.step(&ops[i], r)
		if mutates {
			x.logged += OmapBytes(r.Pairs) // the result is logged too
		}
		if e == 0 && x.logged > maxLogged {
			e = E2BIG
		}
		n := len(r.Data)
		if x.started != nil {
			n = x.started.Len()
			x.Deferred = append(x.Deferred, DeferredRead{len(x.Data), x.started})
			x.started = nil
		}
		if e == 0 && n > 0 {
			if out += n; out > limit {
				e = E2BIG
			} else {
				r.DataLen = uint32(n)
				x.Data = append(x.Data, r.Data)
			}
		}
		if e != 0 {
			r.Errno, x.Errno = e, e
			x.Muts = nil
			for _, y := range x.Deferred {
				y.Read.Drop()
			}
			x.Deferred = nil
			for k := range x.Results[:i] { // a dropped read has no bytes
				x.Results[k].DataLen = uint32(len(x.Results[k].Data))
			}
			return
		}
	}
}

func (x *exec) mut(m wire.ObjOp) {
	x.exists = true
	x.Muts = append(x.Muts, m)
	x.lost = x.lost.After(&m)
	x.logged += OmapBytes(m.Pairs)
	for _, k := range m.Keys {
		x.logged += uint64(len(k))
	}
	if m.Kind == wire.ObjSetXattr {
		x.logged += uint64(len(m.Data))
	}
}

func (x *exec) step(op *wire.ObjOp, r *wire.ObjResult) uint32 {
	st, id := x.c.store, x.c.pg
	switch op.Kind {
	case wire.ObjRead:
		if !x.exists {
			return ENOENT
		}
		if x.Lost = len(x.lost.Within(op.Off, op.Len)) > 0; x.Lost {
			return EIO
		}
		if x.fresh || op.Off >= x.Before.Size {
			return 0
		}
		n := min(op.Len, x.Before.Size-op.Off)
		if n > wire.MaxOpData || !x.aside && n > maxWriteResult {
			return E2BIG
		}
		if x.aside {
			b, l, err := st.Start(id, x.name, op.Off, n, x.c.buffer)
			if err != nil {
				return EIO
			}
			r.Data, x.started = b, l
			return 0
		}
		b := x.c.buffer(int(n))
		k, err := st.Read(id, x.name, op.Off, b)
		if err != nil {
			return EIO
		}
		r.Data = b[:k]
	case wire.ObjStat:
		if !x.exists {
			return ENOENT
		}
		r.Size, r.Allocated, r.Version = x.size, x.Before.Allocated+x.lost.Blocks().Bytes(), x.Before.Version
	case wire.ObjExtents:
		if !x.exists {
			return ENOENT
		}
		r.Size = x.size
		if !x.fresh {
			r.More = x.c.Revived(x.name)
			r.Data = wire.PutExtents(x.lost.Union(st.Extents(id, x.name)).Within(op.Off, op.Len))
		}
	case wire.ObjTrim, wire.ObjAcceptLoss: // the PG plans them, but only if they stand alone
		if len(x.Results) > 1 {
			return EINVAL
		}
	case wire.ObjMarkLost:
		return x.markLost(op.Off, op.Len, op.Excl)
	case wire.ObjList:
		return x.c.listFile(x.name, op, r)
	case wire.ObjWrite, wire.ObjAppend:
		off := op.Off
		if op.Kind == wire.ObjAppend {
			off = x.size
		}
		end := off + uint64(len(op.Data))
		if end < off || end > wire.MaxObjectBytes {
			return EFBIG
		}
		x.mut(wire.ObjOp{Kind: wire.ObjWrite, Off: off, DataLen: uint32(len(op.Data)), Data: op.Data, Sums: op.Sums})
		x.size = max(x.size, end)
	case wire.ObjWriteFull:
		if len(op.Data) > wire.MaxObjectBytes {
			return EFBIG
		}
		if x.size > 0 || len(op.Data) == 0 || len(x.lost) > 0 {
			x.mut(wire.ObjOp{Kind: wire.ObjTruncate})
		}
		if len(op.Data) > 0 {
			x.mut(wire.ObjOp{Kind: wire.ObjWrite, DataLen: uint32(len(op.Data)), Data: op.Data, Sums: op.Sums})
		}
		x.size = uint64(len(op.Data))
	case wire.ObjTruncate:
		if op.Off > wire.MaxObjectBytes {
			return EFBIG
		}
		x.mut(wire.ObjOp{Kind: wire.ObjTruncate, Off: op.Off})
		x.size = op.Off
	case wire.ObjZero:
		x.lost = x.lost.After(op) // also past the size
		if !x.exists || op.Off >= x.size {
			return 0
		}
		if n := min(op.Len, x.size-op.Off); n > 0 {
			x.mut(wire.ObjOp{Kind: wire.ObjZero, Off: op.Off, Len: n})
		}
	case wire.ObjRemove:
		if !x.exists {
			return ENOENT
		}
		x.Muts = append(x.Muts, wire.ObjOp{Kind: wire.ObjRemove})
		x.exists, x.size, x.fresh, x.xattrs = false, 0, true, nil
		x.lost = nil
	case wire.ObjCreate:
		if x.exists {
			if op.Excl {
				return EEXIST
			}
			return 0
		}
		x.mut(wire.ObjOp{Kind: wire.ObjCreate})
	case wire.ObjGetXattr:
		if !x.exists {
			return ENOENT
		}
		v, ok := x.xattr(op.Key)
		if !ok {
			return ENODATA
		}
		r.Data = v
	case wire.ObjSetXattr:
		if len(op.Key) == 0 || len(op.Key) > wire.MaxXattrName || len(op.Data) > wire.MaxXattrs || blockmap.Reserved(op.Key) {
			return EINVAL
		}
		x.mut(wire.ObjOp{Kind: wire.ObjSetXattr, Key: op.Key, DataLen: uint32(len(op.Data)), Data: op.Data})
		x.setXattr(op.Key, op.Data)
	case wire.ObjRmXattr:
		if !x.exists {
			return ENOENT
		}
		if _, ok := x.xattr(op.Key); !ok {
			return ENODATA
		}
		x.mut(wire.ObjOp{Kind: wire.ObjRmXattr, Key: op.Key})
		x.setXattr(op.Key, nil)
	case wire.ObjGetXattrs:
		if !x.exists {
			return ENOENT
		}
		if x.fresh || x.xattrs != nil {
			return EINVAL // not supported after changes in the same vector
		}
		r.Pairs = layers.OwnXattrs(withoutReserved(st.Xattrs(id, x.name)))
	case wire.ObjOmapGet:
		if !x.exists {
			return ENOENT
		}
		kvs, more, err := x.c.omapGet(x.name, op.Keys, omapAnswer)
		if err != nil {
			return EIO
		}
		r.Pairs, r.More = kvs, more
	case wire.ObjOmapRange:
		if !x.exists {
			return ENOENT
		}
		kvs, more, err := x.c.omapRange(x.name, op.From, int(min(max(op.Max, 1), 16384)), omapAnswer)
		if key, damaged := errors.AsType[BadKey](err); damaged && op.Excl {
			kvs, more, err = append(kvs, wire.KV{Key: string(key)}), true, nil
		}
		if err != nil {
			return EIO
		}
		r.Pairs, r.More = kvs, more
	case wire.ObjOmapSet:
		x.mut(wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: op.Pairs})
	case wire.ObjOmapRemove:
		if !x.exists {
			return ENOENT
		}
		x.mut(wire.ObjOp{Kind: wire.ObjOmapRemove, Keys: op.Keys})
	case wire.ObjOmapClear:
		if !x.exists {
			return ENOENT
		}
		x.mut(wire.ObjOp{Kind: wire.ObjOmapClear})
	case wire.ObjAssertVersion:
		if op.AssertN != x.Before.Version {
			return ERANGE
		}
	case wire.ObjCmpXattr:
		if v, _ := x.xattr(op.Key); !bytes.Equal(v, op.Data) {
			return ECANCELED
		}
	default:
		return EINVAL
	}
	return 0
}

func (x *exec) xattr(key string) ([]byte, bool) {
	if v, ok := x.xattrs[key]; ok {
		return v, v != nil
	}
	if !x.exists || x.fresh || blockmap.Reserved(key) {
		return nil, false
	}
	return x.c.store.Xattr(x.c.pg, x.name, key)
}

func (x *exec) setXattr(key string, v []byte) {
	if x.xattrs == nil {
		x.xattrs = map[string][]byte{}
	}
	if v == nil {
		x.xattrs[key] = nil
		return
	}
	x.xattrs[key] = append(make([]byte, 0, len(v)+1), v...)
}
