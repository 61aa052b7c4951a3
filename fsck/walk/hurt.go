package walk

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/internal/guess"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Hurt is one line of `capstan damage ls`.
type Hurt struct {
	Path   string   `json:"path"` // from the root of the file system; empty if it has none
	Ino    wire.Ino `json:"ino,omitempty"`
	In     string   `json:"in"` // live, clone or snapshot
	Cause  Cause    `json:"cause"`
	Size   uint64   `json:"size,omitempty"`
	Ranges []Range  `json:"ranges,omitempty"`
	// WholeIn is the path of the newest version in a snapshot that has no damage.
	WholeIn string `json:"whole_in,omitempty"`
	Note    string `json:"note,omitempty"`

	objects []wire.ObjectID // that it reads its damaged ranges from
	mark    objectMark      // that keeps a directory on the list
}

// objectMark is an xattr of a metadata object.
type objectMark struct {
	object wire.ObjectID
	xattr  string
}

// Range is a part of a file.
type Range struct {
	Offset uint64 `json:"offset"`
	Length uint64 `json:"length"`
}

// Cause says what has happened.
type Cause string

// The causes. docs/guides/repair.md explains them.
const (
	CausePGLost        Cause = "pg-lost"
	CauseShardsLost    Cause = "shards-lost"
	CauseChecksum      Cause = "checksum"
	CauseUndecided     Cause = "replicas-differ"
	CauseDirectory     Cause = "directory"
	CauseNamesLost     Cause = "names-lost"
	CauseRecordLost    Cause = "record-lost"
	CauseGuessed       Cause = "content-guessed"
	CauseRevived       Cause = "older-copy"
	CauseSnapshotsLost Cause = "snapshots-lost"
	CauseObject        Cause = "metadata-object"
)

var causes = map[wire.Damage]Cause{wire.DamageGivenUp: CausePGLost, wire.DamageShards: CauseShardsLost,
	wire.DamageChecksum: CauseChecksum, wire.DamageUndecided: CauseUndecided}

// causeOf returns none for an undamaged object.
func causeOf(o wire.PGObject) Cause {
	if o.Damage == wire.Undamaged && o.Lost { // from an OSD of 0.3.0
		return CauseShardsLost
	}
	return causes[o.Damage]
}

// The values of Hurt.In.
const (
	inLive     = "live"
	inClone    = "clone"
	inSnapshot = "snapshot"
)

// DamagedObjects is a store that can leave out the PGs that know of no damage.
type DamagedObjects interface {
	SnapshotObjects
	ListDamaged(ctx context.Context, pool uint32, each func(objs []wire.PGObject, done, total int)) error
}

// hurtObject is a data object of which the head or a layer is damaged.
type hurtObject struct {
	id      wire.ObjectID
	index   uint64 // in its file
	cause   Cause
	certain bool // it has more than marks past its end
}

// survey is the damage that the OSDs know of, and where it shows.
type survey struct {
	*live
	prog    Progress
	mu      sync.Mutex
	objects map[wire.Ino]map[wire.ObjectID]*hurtObject
	rebuilt map[wire.Ino]bool // live inodes that a repair has made up
	lines   []Hurt
}

// ListDamage lists all damage, in the order of the paths. It reads all directories, and all snapshots.
// Bad checksums are known only once a read or a deep scrub has met them.
func ListDamage(ctx context.Context, o DamagedObjects, p fsck.Params, prog Progress) ([]Hurt, error) {
	s, err := takeSurvey(ctx, o, p, prog)
	if err != nil {
		return nil, err
	}
	return s.lines, nil
}

func takeSurvey(ctx context.Context, o DamagedObjects, p fsck.Params, prog Progress) (*survey, error) {
	l, err := withSnapshots(ctx, o, p)
	if err != nil {
		return nil, err
	}
	if prog == nil {
		prog = func(string, int, int) {}
	}
	s := &survey{live: l, prog: prog, objects: map[wire.Ino]map[wire.ObjectID]*hurtObject{}, rebuilt: map[wire.Ino]bool{}, lines: []Hurt{}}
	list := o.ListDamaged
	if p.Snapshots { // a clone may have copied lost ranges into a PG that knows of no damage
		list = o.List
	}
	for _, pool := range append(l.dataPools(), p.MetaPool) {
		err := list(ctx, pool, func(objs []wire.PGObject, done, total int) {
			s.takeObjects(pool, objs)
			prog("listing damaged objects", done, total)
		})
		if err != nil {
			return nil, err
		}
	}
	if err := s.findLive(ctx); err != nil {
		return nil, err
	}
	whole, err := s.findInSnapshots(ctx)
	if err != nil {
		return nil, err
	}
	s.addNameless()
	for i := range s.lines {
		s.lines[i].WholeIn = whole[s.lines[i].Ino]
	}
	slices.SortStableFunc(s.lines, func(a, b Hurt) int { return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Note, b.Note)) })
	return s, nil
}

func (s *survey) takeObjects(pool uint32, objs []wire.PGObject) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range objs {
		_, name := wire.ParseLayer(o.Name)
		ino, index, isData := wire.ParseDataObject(name)
		cause := causeOf(o)
		certain := o.Lost || cause != "" && cause != CausePGLost
		if o.Unchecked && isData && !certain { // it is listed only if findRanges meets a loss
			cause = CauseShardsLost
		}
		if cause == "" {
			continue
		}
		if pool == s.p.MetaPool || !isData {
			if kind, _, _ := mds.MetaObject(name); kind != mds.MetaDir || cause == CauseUndecided { // reading the tree shows the others
				s.lines = append(s.lines, Hurt{In: inLive, Cause: CauseObject, Note: fmt.Sprintf("object %s: %s", o.Name, cause)})
			}
			continue
		}
		if s.objects[ino] == nil {
			s.objects[ino] = map[wire.ObjectID]*hurtObject{}
		}
		id := wire.ObjectID{Pool: pool, Name: name}
		h := cmp.Or(s.objects[ino][id], &hurtObject{id: id, index: index, cause: cause})
		h.certain = h.certain || certain
		s.objects[ino][id] = h
	}
}

func (s *survey) concerns(ino wire.Ino, origins []wire.Origin) bool {
	return s.objects[ino] != nil || slices.ContainsFunc(origins, func(o wire.Origin) bool { return s.objects[o.Ino] != nil })
}

// isGuessed reports whether a snapshot hides the layout of a regular file.
func isGuessed(st *wire.InodeStat) bool { return st.FileLayout().ObjectSize == 0 }

// findInSnapshots returns the newest undamaged version of each file that the damage concerns.
func (s *survey) findInSnapshots(ctx context.Context) (whole map[wire.Ino]string, _ error) {
	var files []snapFile
	match := func(st *wire.InodeStat) bool {
		return s.concerns(st.Ino, st.Origins) || s.rebuilt[st.Ino] || isGuessed(st)
	}
	if err := s.eachSnapshotFile(ctx, s.prog, match, func(f snapFile) { files = append(files, f) }); err != nil {
		return nil, err
	}
	newest, whole := map[wire.Ino]wire.SnapID{}, map[wire.Ino]string{}
	lines := map[wire.SnapID][]Hurt{}
	err := each(ctx, files, func(ctx context.Context, f snapFile) (err error) {
		line := Hurt{Path: f.path, In: inSnapshot}
		if f.stat == nil {
			line.Cause, line.Note = CauseDirectory, f.unreadable.Error()
		} else if isGuessed(f.stat) {
			line.Ino = f.stat.Ino
			line.Cause, line.Note = CauseGuessed, "the snapshot was taken before the guess was accepted"
		} else if len(f.stat.InlineData) == 0 {
			err = s.findRanges(ctx, &line, version{f.stat.Ino, f.row.ID, f.stat.FileLayout(), f.stat.Attr.Size, f.stat.Origins})
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if line.Cause != "" {
			lines[f.row.ID] = append(lines[f.row.ID], line)
		} else if f.row.ID > newest[f.stat.Ino] {
			newest[f.stat.Ino], whole[f.stat.Ino] = f.row.ID, f.path
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	now, err := s.readTable(ctx) // what was deleted meanwhile may have been read half trimmed
	if err != nil {
		return nil, err
	}
	for id, found := range lines {
		if row := now.Get(id); row != nil && row.State == wire.SnapLive {
			s.lines = append(s.lines, found...)
		}
	}
	if now.LostUpTo() > 0 || len(now.Unreadable()) > 0 {
		s.lines = append(s.lines, Hurt{In: inSnapshot, Cause: CauseSnapshotsLost, Note: "the table of snapshots was damaged"})
	}
	return whole, nil
}

func (s *survey) findLive(ctx context.Context) error {
	inv, err := s.takeInventory(ctx, s.prog, func(_ context.Context, _ *inventory, _ place, rec *mds.DentryRecord, _ bool) (bool, error) {
		if rec.Kind != mds.DentryHome {
			return false, nil
		}
		origins, _, err := mds.SnapshotsOf(rec.Inode)
		return s.concerns(rec.Ino, origins) || isRebuilt(rec.Inode) || guess.DoubtOf(rec.Inode) != "", err
	})
	if err != nil {
		return err
	}
	s.names = inv.namespace
	for _, at := range inv.places() {
		rec := inv.records[at]
		line, err := s.describe(ctx, rec.Inode)
		if err != nil {
			return err
		}
		_, isFrag := mds.FragNumber(at.name)
		madeUp := line.Cause == CauseRecordLost || line.Cause == CauseGuessed
		if line.Cause == "" || isFrag || at.dir.IsStrayDir() && madeUp && len(line.objects) == 0 {
			continue
		}
		s.rebuilt[rec.Ino] = madeUp
		for _, name := range inv.pathsOf(ctx, at, rec) {
			named := line
			named.Path, named.Note = name.path, cmp.Or(name.note, line.Note)
			s.lines = append(s.lines, named)
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(inv.hurt)) {
		s.addDirectory(ctx, inv, dir)
	}
	for dir, doubt := range inv.incomplete {
		line := Hurt{Path: inv.pathOrNone(ctx, dir), Ino: dir, In: inLive, Cause: CauseNamesLost,
			Note: "entries may be missing or outdated", mark: objectMark{s.dirObject(dir), lostdata.IncompleteXattr}}
		if doubt == lostdata.HasOrphans {
			line.Note = "fsck has put files and directories here that had lost their names"
		}
		s.lines = append(s.lines, line)
	}
	for _, rank := range rankNumbers(s.p) {
		if err := s.addSalvaged(ctx, inv, rank); err != nil {
			return err
		}
	}
	return nil
}

// describe returns a line without a cause if the inode has no damage.
func (s *survey) describe(ctx context.Context, in *mds.InodeRecord) (Hurt, error) {
	line := Hurt{In: inLive}
	origins, _, err := mds.SnapshotsOf(in)
	if len(origins) > 0 {
		line.In = inClone
	}
	if err == nil && in.Mode&syscall.S_IFMT == syscall.S_IFREG && len(in.Inline) == 0 {
		err = s.findRanges(ctx, &line, version{in.Ino, 0, mds.LayoutOf(in), in.Size, origins})
	}
	if isRebuilt(in) {
		line.Ino, line.Cause, line.Note = in.Ino, cmp.Or(line.Cause, CauseRecordLost), "its owner, mode, times and xattrs are lost"
		if in.Target == lostTarget {
			line.Note = "only its name is left"
		} else if in.Mode&syscall.S_IFMT == syscall.S_IFREG {
			line.Note += ", and so is any hole at its end"
		}
	}
	if doubt := guess.DoubtOf(in); doubt != "" {
		line.Ino, line.Size = in.Ino, in.Size
		line.Cause, line.Note = CauseGuessed, doubt
	}
	return line, err
}

func (s *survey) addDirectory(ctx context.Context, inv *inventory, dir wire.Ino) {
	h, line := inv.hurt[dir], Hurt{Ino: dir, In: inLive, Cause: CauseDirectory}
	path, err := inv.pathOf(ctx, dir, 0)
	if at, known := inv.objectless[dir]; known && err != nil {
		path, err = inv.pathAt(ctx, at)
	}
	if err == nil {
		line.Path = cmp.Or(path, "/")
	}
	for _, name := range h.badNames {
		entry := Hurt{In: inLive, Cause: CauseDirectory, Note: fmt.Sprintf("the entry %q of directory %v cannot be read", name, dir)}
		if _, isFrag := mds.FragNumber(name); isFrag {
			entry.Path = line.Path
		} else if err == nil {
			entry.Path = strings.TrimSuffix(line.Path, "/") + "/" + name
		}
		s.lines = append(s.lines, entry)
	}
	switch {
	case h.unreadable != nil:
		line.Note = h.unreadable.Error()
	case h.missing:
		line.Note = fmt.Sprintf("the object of directory %v is missing", dir)
	case h.badHeader:
		line.Note = fmt.Sprintf("the header of directory %v cannot be read", dir)
	default:
		return
	}
	s.lines = append(s.lines, line)
}

// addNameless lists the damaged objects that no file reads, so that the list agrees with health.
func (s *survey) addNameless() {
	named := map[wire.ObjectID]bool{}
	for _, line := range s.lines {
		for _, id := range line.objects {
			named[id] = true
		}
	}
	for ino, objects := range s.objects {
		for _, o := range objects {
			if o.certain && !named[o.id] {
				note := fmt.Sprintf("object %s: no file with a name reads the damaged part", o.id.Name)
				s.lines = append(s.lines, Hurt{Ino: ino, In: inLive, Cause: o.cause, Note: note, objects: []wire.ObjectID{o.id}})
			}
		}
	}
}

// foundPath is a path, or why there is none.
type foundPath struct{ path, note string }

// pathsOf returns one result for each name of an inode, and at least one.
func (n *namespace) pathsOf(ctx context.Context, home place, rec *mds.DentryRecord) (paths []foundPath) {
	if home.dir.IsStrayDir() {
		return []foundPath{{note: fmt.Sprintf("inode %v has been deleted, and may still be open", rec.Ino)}}
	}
	places := []place{home}
	if home.dir.IsLinksDir() && len(rec.Inode.Backs) > 0 {
		places = nil
		for _, b := range rec.Inode.Backs {
			places = append(places, place{b.Dir, b.Name})
		}
	}
	for _, at := range places {
		if path, err := n.pathAt(ctx, at); err == nil {
			paths = append(paths, foundPath{path: path})
		} else {
			paths = append(paths, foundPath{note: fmt.Sprintf("%q in directory %v has no path: %v", at.name, at.dir, err)})
		}
	}
	return paths
}
