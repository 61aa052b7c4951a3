package walk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// lostXattr marks the head object of a journal that a salvage has replaced. It is written with the
// new header, and emptied by the last change of the repair. Until then file sizes may be too small,
// so a repair that is run again must extend files as well, and not truncate them.
const lostXattr = "fsck.journal_lost"

func markLost() wire.ObjOp { return setXattr(lostXattr, []byte{1}) }

// markedLost lists the ranks whose journals have the mark.
func markedLost(ctx context.Context, o Objects, p fsck.Params) (ranks []wire.Rank, err error) {
	for _, of := range downRanks(p) {
		res, err := metaPool{o, p.MetaPool}.do(ctx, journal.HeadName(mds.JournalPrefix(of.Rank)), wire.ObjOp{Kind: wire.ObjGetXattrs})
		if err != nil && !errors.Is(err, syscall.EIO) { // a reading reports that as a damaged journal
			return nil, err
		}
		if res != nil && slices.ContainsFunc(res[0].Pairs, func(kv wire.KV) bool { return kv.Key == lostXattr && len(kv.Val) > 0 }) {
			ranks = append(ranks, of.Rank)
		}
	}
	return ranks, nil
}

// unmarkLost returns the changes that end the marks. The undo log brings them back with the sizes.
func unmarkLost(pool uint32, ranks []wire.Rank) (changes []fsck.Change) {
	for _, rank := range ranks {
		changes = append(changes, fsck.Change{Object: headObject(pool, rank), Xattrs: []wire.KV{{Key: lostXattr}}})
	}
	return changes
}

// updatesLostXattr says, on the head object of a salvaged journal, which entries were lost. Nothing shows
// what they had changed. So the rank's subtrees are on the list of damage until that is accepted.
const updatesLostXattr = "fsck.updates_lost"

// marks returns the steps that go with the header of the new journal.
func (w *wreck) marks() []wire.ObjOp {
	if len(w.gaps) == 0 && !w.noHead {
		return []wire.ObjOp{markLost()}
	}
	return []wire.ObjOp{markLost(), setXattr(updatesLostXattr, []byte(w.summary()))}
}

// markRevivedJournals gives updatesLostXattr to each journal that has an object in a closed PG. An older copy of
// such a journal is sound, but ends early.
func (l *live) markRevivedJournals(ctx context.Context, inv *inventory) error {
	for rank, objects := range inv.journalObjects {
		if !slices.ContainsFunc(objects, l.losses.closed().cover) {
			continue
		}
		head := headObject(l.p.MetaPool, rank)
		_, err := inv.meta.do(ctx, head.Name, wire.ObjOp{Kind: wire.ObjGetXattr, Key: updatesLostXattr})
		if errors.Is(err, syscall.ENODATA) { // else a salvage has said more
			mark := setXattr(updatesLostXattr, []byte("a part of it was in a lost PG"))
			err = l.change(ctx, mds.ObjectOp{Obj: head, Ops: []wire.ObjOp{mark}})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addSalvaged lists the subtrees of a rank that has updatesLostXattr.
func (s *survey) addSalvaged(ctx context.Context, inv *inventory, rank wire.Rank) error {
	head := headObject(s.p.MetaPool, rank)
	res, err := inv.meta.do(ctx, head.Name, wire.ObjOp{Kind: wire.ObjGetXattr, Key: updatesLostXattr})
	if errors.Is(err, syscall.ENODATA) {
		return nil
	} else if res == nil {
		return err
	}
	var roots []string
	for ino, named := range inv.exports {
		if named.to == rank {
			roots = append(roots, inv.pathOrNone(ctx, ino))
		}
	}
	if rank == 0 || len(roots) == 0 || slices.Contains(roots, "") {
		roots = []string{"/"}
	}
	note := fmt.Sprintf("recent changes below it may be lost with the journal of rank %d: %s", rank, res[0].Data)
	slices.Sort(roots)
	for _, root := range slices.Compact(roots) {
		s.lines = append(s.lines, Hurt{Path: root, In: inLive, Cause: CauseNamesLost, Note: note, mark: objectMark{head, updatesLostXattr}})
	}
	return nil
}
