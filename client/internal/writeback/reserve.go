package writeback

import (
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// Reserve holds space on the OSDs for data that is not buffered yet, until the caller calls release. It fails
// with ENOSPC if an OSD has no room. An OSD that does not answer is passed over, since only a write can tell.
func (w *Writer) Reserve(o *op.Op, data map[*inode.Inode]extent.List) (release func(), err error) {
	store := w.Store.Granter // an eviction may replace it during a wait
	needs, total := spaceByObject(data)
	// A nearly full OSD grants more than a small share only to a client that holds nothing. So each is asked
	// once for the total, and nothing is charged before all have agreed.
	for {
		var pending <-chan struct{}
		for id := range needs {
			state, changed := store.Space(id, total, total)
			if state == objecter.SpaceFull {
				return nil, syscall.ENOSPC
			}
			if pending == nil {
				pending = changed
			}
		}
		if pending == nil {
			break
		}
		if err := o.Wait(op.ForObjects.On(0), pending); err != nil {
			return nil, err
		}
	}
	var claims []*objecter.Claim
	for id, bytes := range needs {
		claim := &objecter.Claim{}
		store.Charge(claim, id, bytes)
		claims = append(claims, claim)
	}
	return func() {
		for _, claim := range claims {
			store.Release(claim)
		}
	}, nil
}

func spaceByObject(data map[*inode.Inode]extent.List) (needs map[wire.ObjectID]uint64, total uint64) {
	needs = map[wire.ObjectID]uint64{}
	for in, extents := range data {
		for _, e := range extents {
			for s := range objio.Spans(in.Layout, extent.At(e.Off, len(e.Data))) {
				needs[in.Object(s.Index)] += s.Space()
				total += s.Space()
			}
		}
	}
	return needs, total
}
