package walk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// version is a file as it is now, or in a snapshot.
type version struct {
	ino     wire.Ino
	snap    wire.SnapID
	layout  wire.Layout
	size    uint64
	origins []wire.Origin
}

// findRanges fills in the damage of a file, if it has any.
func (s *survey) findRanges(ctx context.Context, line *Hurt, v version) error {
	// Like a client, it takes each object from the first of these that has it.
	sources := slices.Insert(slices.Clone(v.origins), 0, wire.Origin{Ino: v.ino, Snap: v.snap, Size: v.size})
	var revived []wire.ObjectID
	indexes := map[uint64]bool{}
	for _, from := range sources {
		for _, o := range s.objects[from.Ino] {
			indexes[o.index] = true
		}
	}
	for _, index := range slices.Sorted(maps.Keys(indexes)) {
		for _, from := range sources {
			limit := v.layout.Below(index, min(from.Size, v.size))
			if limit == 0 {
				break
			}
			id := wire.DataObject(v.layout.Pool, from.Ino, index)
			extents, outdated, err := s.unreadable(ctx, id, from.Snap)
			if errors.Is(err, syscall.ENOENT) {
				continue
			} else if err != nil {
				return err
			}
			if o := s.objects[from.Ino][id]; o != nil {
				addRanges(line, v, o, extents, limit)
				if outdated {
					revived = append(revived, o.id)
				}
			}
			break
		}
	}
	line.Ranges = mergeRanges(line.Ranges)
	if len(revived) > 0 {
		line.Ino, line.Size = v.ino, v.size
		line.Cause = cmp.Or(line.Cause, CauseRevived)
		line.Note = "it has data from an older copy of a PG, which may lack later writes"
		line.objects = append(line.objects, revived...)
	}
	return nil
}

// unreadable also reports whether the rest of the object may be outdated.
func (s *survey) unreadable(ctx context.Context, obj wire.ObjectID, snap wire.SnapID) ([]wire.Extent, bool, error) {
	e, res, err := s.doOp(ctx, mds.ObjectOp{Obj: obj, Ops: []wire.ObjOp{{Kind: wire.ObjUnreadable}}, Snap: snap})
	switch {
	case err != nil:
		return nil, false, fmt.Errorf("ask for the damage of %v: %w", obj, err)
	case syscall.Errno(e) == syscall.EINVAL: // an OSD of 0.3.0 cannot tell
		return []wire.Extent{{Len: wire.MaxObjectBytes}}, false, nil
	case e != 0:
		return nil, false, fmt.Errorf("ask for the damage of %v: %w", obj, syscall.Errno(e))
	}
	extents, err := wire.Extents(res[0].Data)
	return extents, res[0].More, err
}

// addRanges adds the extents of an object, as far as they lie below limit.
func addRanges(line *Hurt, v version, o *hurtObject, extents []wire.Extent, limit uint64) {
	if o.cause == CauseUndecided {
		extents = []wire.Extent{{Len: limit}}
	}
	before, run := len(line.Ranges), v.layout.Run()
	for _, e := range extents {
		for at, end := e.Off, min(e.Off+e.Len, limit); at < end; {
			n := min(end-at, run-at%run)
			line.Ranges = append(line.Ranges, Range{v.layout.FileOffset(o.index, at), n})
			at += n
		}
	}
	if len(line.Ranges) > before {
		line.Ino, line.Size, line.Cause = v.ino, v.size, cmp.Or(line.Cause, o.cause)
		line.objects = append(line.objects, o.id)
	}
}

func mergeRanges(ranges []Range) (merged []Range) {
	slices.SortFunc(ranges, func(a, b Range) int { return cmp.Compare(a.Offset, b.Offset) })
	for _, r := range ranges {
		if last := len(merged) - 1; last >= 0 && merged[last].Offset+merged[last].Length == r.Offset {
			merged[last].Length += r.Length
		} else {
			merged = append(merged, r)
		}
	}
	return merged
}
