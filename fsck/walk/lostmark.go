package walk

import (
	"context"
	"errors"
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
