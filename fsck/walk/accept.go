package walk

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Accepted says what AcceptDamage has done.
type Accepted struct {
	Zeroed      []Hurt `json:"zeroed"`   // with the clones and snapshots that share the data
	Left        []Hurt `json:"left"`     // selected, and still damaged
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
	for _, ofFile := range s.objects {
		for _, o := range ofFile {
			if len(paths) == 0 && !o.certain { // revived, unchecked, or marked past the end of a file
				objects[o.id] = true
			}
		}
	}
	left, err := acceptObjects(ctx, o, s.change, objects)
	done.Left = append(done.Left, left...)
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

// acceptRounds limits how often the loss of one object is accepted.
const acceptRounds = 16

// damagedPart is an object, or one of its layers.
type damagedPart struct {
	object wire.ObjectID
	layer  wire.SnapID
	cause  Cause
}

// acceptObjects returns a line for each part that is damaged even afterwards. One operation may not
// be enough: an OSD limits the bytes that it rescues at a time, and it overlooks a layer that an
// interrupted write has left unless the operation names it.
func acceptObjects(ctx context.Context, o DamagedObjects, change func(context.Context, mds.ObjectOp) error,
	objects map[wire.ObjectID]bool) (left []Hurt, err error) {
	var parts []damagedPart
	for id := range objects {
		parts = append(parts, damagedPart{object: id})
	}
	accept := func(ctx context.Context, p damagedPart) error {
		return change(ctx, mds.ObjectOp{Obj: p.object, Ops: []wire.ObjOp{{Kind: wire.ObjAcceptLoss, Off: uint64(p.layer)}}})
	}
	for round := range acceptRounds {
		before := len(parts)
		if err := each(ctx, parts, accept); err != nil {
			return nil, err
		}
		if parts, err = damagedParts(ctx, o, objects); err != nil {
			return nil, err
		}
		if len(parts) == 0 || round > 0 && len(parts) >= before {
			break
		}
	}
	for _, p := range parts {
		line := Hurt{In: inLive, Cause: p.cause}
		if p.layer != 0 {
			line.In = inSnapshot
		}
		line.Ino, _, _ = wire.ParseDataObject(p.object.Name)
		line.Note = fmt.Sprintf("object %s is still damaged; if its OSDs are full, make room and accept again", p.object.Name)
		left = append(left, line)
	}
	return left, nil
}

// damagedParts asks the OSDs which parts of some objects are damaged now.
func damagedParts(ctx context.Context, o DamagedObjects, objects map[wire.ObjectID]bool) (parts []damagedPart, _ error) {
	pools := map[uint32]bool{}
	for id := range objects {
		pools[id.Pool] = true
	}
	var mu sync.Mutex
	for pool := range pools {
		err := o.ListDamaged(ctx, pool, func(listed []wire.PGObject, _, _ int) {
			mu.Lock()
			defer mu.Unlock()
			for _, found := range listed {
				layer, name := wire.ParseLayer(found.Name)
				p := damagedPart{wire.ObjectID{Pool: pool, Name: name}, layer, causeOf(found)}
				if p.cause != "" && objects[p.object] {
					parts = append(parts, p)
				}
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return parts, nil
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
