package poolcopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/snapio"
	"github.com/capstan-fs/capstan/internal/base/poolmove"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// pieceBytes is the most that one operation copies. A coded pool encodes an object of one piece at once.
	pieceBytes = wire.MaxCloneObject
	// objectsPerFile are copied at a time, as far as Move.Admit allows.
	objectsPerFile = 16
	// pageObjects limits the indexes of one listing, and so its memory, while the file has no large holes.
	pageObjects = 4096
	// allIndexes is the most objects that a file can have.
	allIndexes = 1 << 32
)

// copier copies the objects of one file.
type copier struct {
	*Move
	grant  poolmove.Grant
	source *snapio.Files // fills what a clone lacks
	keep   atomic.Pointer[wire.Keep]
	// writes counts those without an answer. They may yet take effect.
	writes atomic.Int64
}

func newCopier(m *Move, g poolmove.Grant) *copier {
	c := &copier{Move: m, grant: g, source: snapio.New(nil)}
	if len(g.Origins) > 0 {
		c.source.SetOrigins(m.Ino, g.Layout, g.Origins)
	}
	c.keep.Store(g.Keep)
	return c
}

// copyAll returns when the target has the file's data and nothing else, and all of it was read back.
func (c *copier) copyAll(ctx context.Context) error {
	_, end := c.grant.Layout.Objects(0, c.grant.Size)
	if err := c.clearTarget(ctx, end); err != nil {
		return err
	}
	if data := c.grant.Inline; len(data) > 0 {
		return c.admitted(ctx, uint64(len(data)), func() error { return c.store(ctx, 0, []wire.ObjOp{objio.Write(0, data)}) })
	}
	return c.eachObject(ctx, c.grant.Layout.Pool, end, pageObjects, c.copyObject)
}

// clearTarget removes the objects that a lost journal or an older copy of a PG has left. It looks past the file's
// end only if there may be some, since that asks every PG.
func (c *copier) clearTarget(ctx context.Context, end uint64) error {
	span := uint64(pageObjects)
	if c.Leftovers {
		end, span = allIndexes, allIndexes
	}
	return c.eachObject(ctx, c.Pool, end, span, func(ctx context.Context, o wire.ListedObject) error {
		_, err := c.call(ctx, c.Pool, o.Index, wire.ObjOp{Kind: wire.ObjRemove})
		return err
	})
}

// eachObject visits those of the file in one pool whose index is below end, several at a time. Its first listing
// covers span indexes. It returns when no visit is running.
func (c *copier) eachObject(ctx context.Context, pool uint32, end, span uint64, visit func(context.Context, wire.ListedObject) error) error {
	visits, ctx := errgroup.WithContext(ctx)
	visits.SetLimit(objectsPerFile)
	for from := uint64(0); from < end; {
		to := min(end, from+span)
		page, err := c.list(ctx, pool, from, to)
		if err != nil {
			visits.Go(func() error { return err })
			break
		}
		for _, o := range page.Objects {
			visits.Go(func() error { return visit(ctx, o) })
		}
		from = page.Next
		span = min(16*span, end)
		if len(page.Objects) > 0 {
			span = pageObjects
		}
	}
	return visits.Wait()
}

func (c *copier) list(ctx context.Context, pool uint32, from, to uint64) (wire.ObjListing, error) {
	res, err := c.call(ctx, pool, from, wire.ListObjects(from, to, wire.MaxListed)...)
	if err != nil {
		return wire.ObjListing{}, err
	}
	return wire.DecodeListing(res, from, to)
}

func (c *copier) copyObject(ctx context.Context, o wire.ListedObject) error {
	if err := c.refuseRevived(ctx, o.Index); err != nil {
		return err
	}
	end := c.grant.Layout.Below(o.Index, c.grant.Size)
	for off := uint64(0); off < end; off += pieceBytes {
		n := min(pieceBytes, end-off)
		if err := c.admitted(ctx, n, func() error { return c.copyPiece(ctx, o.Index, off, n) }); err != nil {
			return err
		}
	}
	return nil
}

// refuseRevived fails for an object that may be older than the file. Its copy would lose that mark.
func (c *copier) refuseRevived(ctx context.Context, index uint64) error {
	if !c.grant.HadLoss {
		return nil
	}
	res, err := c.call(ctx, c.grant.Layout.Pool, index, wire.ObjOp{Kind: wire.ObjUnreadable})
	if err == nil && len(res) > 0 && (res[0].More || len(res[0].Data) > 0) {
		return fmt.Errorf("object %d has lost data: %w", index, syscall.EIO)
	}
	return err
}

func (c *copier) admitted(ctx context.Context, n uint64, work func() error) error {
	done, err := c.Admit(ctx, n)
	if err != nil {
		return err
	}
	defer done()
	return work()
}

func (c *copier) copyPiece(ctx context.Context, index, off, n uint64) error {
	pool := c.grant.Layout.Pool
	res, err := c.call(ctx, pool, index, wire.ObjOp{Kind: wire.ObjExtents, Off: off, Len: n}, wire.ObjOp{Kind: wire.ObjRead, Off: off, Len: n})
	if err != nil || len(res) == 0 { // the file has shrunk, which the rank will notice
		return err
	}
	extents, err := wire.Extents(res[0].Data)
	if err != nil {
		return err
	}
	writes, err := planWrites(off, res[1].Data, extents)
	if err != nil {
		return fmt.Errorf("object %d: %w", index, err)
	}
	return c.store(ctx, index, writes)
}

// planWrites returns the writes that store data, which was read at off, and leave its holes.
func planWrites(off uint64, data []byte, extents []wire.Extent) (writes []wire.ObjOp, _ error) {
	end := off + uint64(len(data))
	copied := off
	for _, e := range append(extents, wire.Extent{Off: end}) {
		from := min(max(e.Off, copied), end)
		to := min(max(e.Off+e.Len, from), end)
		if len(bytes.TrimLeft(data[copied-off:from-off], "\x00")) > 0 {
			return nil, fmt.Errorf("it has data in what its OSD calls a hole: %w", syscall.EIO)
		}
		if to > from {
			writes = append(writes, objio.Write(from, data[from-off:to-off]))
		}
		copied = to
	}
	return writes, nil
}

// store writes to the target, and reads that back.
func (c *copier) store(ctx context.Context, index uint64, writes []wire.ObjOp) error {
	for len(writes) > 0 {
		batch := writes[:min(len(writes), wire.MaxObjOps)]
		writes = writes[len(batch):]
		if _, err := c.call(ctx, c.Pool, index, batch...); err != nil {
			return err
		}
		reads := make([]wire.ObjOp, len(batch))
		for i, w := range batch {
			reads[i] = wire.ObjOp{Kind: wire.ObjRead, Off: w.Off, Len: w.Len}
		}
		res, err := c.call(ctx, c.Pool, index, reads...)
		if err != nil {
			return err
		}
		for i, w := range batch {
			if len(res) != len(batch) || !bytes.Equal(res[i].Data, w.Data) {
				return fmt.Errorf("object %d at %d: %w", index, w.Off, ErrReadBack)
			}
			c.Copied(w.Len)
		}
	}
	return nil
}

// call runs a vector on an object. The result is nil if that is absent. A write is awaited even after ctx
// has ended, unless the whole move is cancelled: only then can the rank clean up without a fence.
func (c *copier) call(ctx context.Context, pool uint32, index uint64, ops ...wire.ObjOp) ([]wire.ObjResult, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	type answer struct {
		objecter.Result
		err error
	}
	answered := make(chan answer, 1)
	writes := ops[0].Kind.Mutates()
	done := func(r objecter.Result, err error) {
		if writes && err == nil {
			c.writes.Add(-1)
		}
		answered <- answer{r, err}
	}
	obj := wire.DataObject(pool, c.Ino, index)
	opt := objecter.Options{Barrier: c.grant.Barrier}
	switch {
	case writes:
		ctx = c.patience
		opt.Keep = c.keep.Load()
		opt.Relocating = true
		c.writes.Add(1)
		c.OSDs.Submit(obj, ops, opt, done)
	case pool == c.Pool:
		c.OSDs.Submit(obj, ops, opt, done)
	default:
		c.source.Submit(c.OSDs, obj, ops, opt, done)
	}
	select {
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case a := <-answered:
		err := objio.Err(obj, a.Errno, a.err)
		switch {
		case errors.Is(err, syscall.ENOENT):
			return nil, nil
		case err != nil:
			return nil, fmt.Errorf("%v %v: %w", ops[len(ops)-1].Kind, obj, err)
		}
		return a.Ops, nil
	}
}
