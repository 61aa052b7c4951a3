package snapio

import (
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/wire"
)

// planDamagedCopy is planCopy for an origin that has lost data. The copy marks the same bytes as lost,
// so they go on failing until they are overwritten.
func (c *cloneOp) planDamagedCopy() ([]wire.ObjOp, error) {
	for i := 0; i < len(c.origins) && c.provided(i, c.index) > 0; i++ {
		// Excl refuses a loss that is not final, since the marks would outlast it.
		r, err := c.callOrigin(i, []wire.ObjOp{{Kind: wire.ObjUnreadable, Excl: true}})
		switch {
		case err != nil:
			return nil, err
		case r.Errno == notFound:
			continue
		case r.Errno != 0: // also from an older OSD, which refuses the step
			return nil, syscall.EIO
		}
		lost, err := wire.Extents(r.Ops[0].Data)
		if err != nil {
			return nil, err
		}
		return c.copyAround(i, lost, r.Ops[0].More)
	}
	return nil, syscall.EIO
}

// copyAround marks all bytes of the new object as lost, and then writes those that an origin still has.
func (c *cloneOp) copyAround(origin int, lost []wire.Extent, revived bool) ([]wire.ObjOp, error) {
	size := c.provided(origin, c.index)
	steps := []wire.ObjOp{{Kind: wire.ObjCreate, Excl: true}, {Kind: wire.ObjMarkLost, Off: size, Len: size, Excl: revived}}
	readable := lostdata.Holes(lost, size)
	if len(steps)+len(readable) > wire.MaxObjOps {
		return nil, syscall.EIO
	}
	for _, e := range readable {
		r, err := c.callOrigin(origin, []wire.ObjOp{{Kind: wire.ObjRead, Off: e.Off, Len: e.Len}})
		if err != nil {
			return nil, err
		}
		if r.Errno != 0 {
			return nil, syscall.EIO
		}
		data := make([]byte, e.Len) // the origin's object may be shorter
		copy(data, r.Ops[0].Data)
		steps = append(steps, objio.Write(e.Off, data))
	}
	return steps, nil
}
