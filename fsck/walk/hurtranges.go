package walk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/fsck"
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
		for index := range s.objects[from.Ino] {
			indexes[index] = true
		}
	}
	for _, index := range slices.Sorted(maps.Keys(indexes)) {
		for _, from := range sources {
			limit := v.layout.Below(index, min(from.Size, v.size))
			if limit == 0 {
				break
			}
			extents, outdated, err := s.unreadable(ctx, wire.DataObject(v.layout.Pool, from.Ino, index), from.Snap)
			if errors.Is(err, syscall.ENOENT) {
				continue
			} else if err != nil {
				return err
			}
			if o := s.objects[from.Ino][index]; o != nil {
				s.addRanges(line, v, o, index, extents, limit)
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
func (s *survey) addRanges(line *Hurt, v version, o *hurtObject, index uint64, extents []wire.Extent, limit uint64) {
	if o.cause == CauseUndecided {
		extents = []wire.Extent{{Len: limit}}
	}
	before, run := len(line.Ranges), v.layout.Run()
	for _, e := range extents {
		for at, end := e.Off, min(e.Off+e.Len, limit); at < end; {
			n := min(end-at, run-at%run)
			line.Ranges = append(line.Ranges, Range{v.layout.FileOffset(index, at), n})
			at += n
		}
	}
	if len(line.Ranges) > before {
		line.Ino, line.Size, line.Cause = v.ino, v.size, cmp.Or(line.Cause, o.cause)
		line.objects = append(line.objects, o.id)
		s.mu.Lock()
		defer s.mu.Unlock()
		o.named = true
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

// Accepted says what AcceptDamage has done.
type Accepted struct {
	Zeroed      []Hurt `json:"zeroed"`   // with the clones and snapshots that share the data
	Left        []Hurt `json:"left"`     // selected, but not a loss of data that zeros could replace
	Unlisted    []Hurt `json:"unlisted"` // directories and files that count as right now
	FreedLayers int    `json:"freed_layers"`
}

// AcceptDamage replaces the lost data of the files at or below some paths by holes. With no path it
// does so everywhere, and frees the old data of snapshots that were lost with their table. It leaves
// guessed files, whose inodes only a rank can change.
func AcceptDamage(ctx context.Context, o DamagedObjects, p fsck.Params, paths []string, prog Progress) (*Accepted, error) {
	s, err := takeSurvey(ctx, o, p, prog)
	if err != nil {
		return nil, err
	}
	selected, err := s.selectLines(paths)
	if err != nil {
		return nil, err
	}
	done, objects := &Accepted{Zeroed: []Hurt{}, Left: []Hurt{}, Unlisted: []Hurt{}}, map[wire.ObjectID]bool{}
	for _, line := range selected {
		switch {
		case line.Cause == CauseSnapshotsLost:
			done.FreedLayers, err = s.forgetLostSnapshots(ctx)
		case line.Cause == CauseNamesLost:
			err = s.unmark(ctx, line.mark)
			done.Unlisted = append(done.Unlisted, line)
		case len(line.objects) == 0 || line.Cause == CauseUndecided:
			done.Left = append(done.Left, line)
		case line.Cause == CauseGuessed && line.Path != "":
			done.Left = append(done.Left, line)
			fallthrough
		default:
			for _, obj := range line.objects {
				objects[obj] = true
			}
		}
		if err != nil {
			return nil, err
		}
	}
	for _, byIndex := range s.objects {
		for _, o := range byIndex {
			if len(paths) == 0 && !o.certain { // revived, or marked past the end of a file
				objects[o.id] = true
			}
		}
	}
	err = each(ctx, slices.Collect(maps.Keys(objects)), func(ctx context.Context, obj wire.ObjectID) error {
		return s.change(ctx, mds.ObjectOp{Obj: obj, Ops: []wire.ObjOp{{Kind: wire.ObjAcceptLoss}}})
	})
	for _, line := range s.lines {
		switch {
		case !slices.ContainsFunc(line.objects, func(obj wire.ObjectID) bool { return objects[obj] }):
		case len(line.Ranges) == 0 && line.Path != "":
			done.Unlisted = append(done.Unlisted, line)
		default:
			done.Zeroed = append(done.Zeroed, line)
		}
	}
	return done, err
}

// unmark may be repeated, since several lines can have one mark.
func (s *survey) unmark(ctx context.Context, m objectMark) error {
	err := s.change(ctx, mds.ObjectOp{Obj: m.object, Ops: []wire.ObjOp{{Kind: wire.ObjRmXattr, Key: m.xattr}}})
	if errors.Is(err, syscall.ENODATA) {
		return nil
	}
	return err
}

// selectLines fails if a path has no damage.
func (s *survey) selectLines(paths []string) (selected []Hurt, _ error) {
	if len(paths) == 0 {
		return s.lines, nil
	}
	taken := map[int]bool{}
	for _, given := range paths {
		dir, found := path.Clean(given), false
		for i, line := range s.lines {
			if line.Path != dir && !strings.HasPrefix(line.Path, strings.TrimSuffix(dir, "/")+"/") {
				continue
			}
			found = true
			if !taken[i] {
				taken[i], selected = true, append(selected, line)
			}
		}
		if !found {
			return nil, fmt.Errorf("nothing at or below %q is damaged; paths begin at the root of the file system", given)
		}
	}
	return selected, nil
}

func (s *survey) forgetLostSnapshots(ctx context.Context) (int, error) {
	if len(s.table.Unreadable()) > 0 {
		return 0, errors.New("the table of snapshots is damaged: run `capstan damage repair` first")
	}
	freed, err := s.trimRowless(ctx, func(id wire.SnapID) bool { return id <= s.table.LostUpTo() })
	if err != nil {
		return freed, err
	}
	table := wire.ObjectID{Pool: s.p.MetaPool, Name: mds.SnapshotTable}
	return freed, s.change(ctx, mds.ObjectOp{Obj: table, Ops: []wire.ObjOp{s.table.ForgetLoss()}})
}
