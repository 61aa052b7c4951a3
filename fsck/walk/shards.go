package walk

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/wire"
)

// maxLostFiles limits the files with lost shards that one check names.
const maxLostFiles = 100_000

// lostShards collects the erasure-coded objects that their primaries report as lost.
type lostShards struct {
	listing map[uint32]map[wire.Ino]lostObjects // the latest one of each pool
}

// lostObjects counts those of one file.
type lostObjects struct{ live, inSnapshots int }

// begin forgets an earlier listing of the pool.
func (s *lostShards) begin(pool uint32) {
	if s.listing == nil {
		s.listing = map[uint32]map[wire.Ino]lostObjects{}
	}
	s.listing[pool] = map[wire.Ino]lostObjects{}
}

func (s *lostShards) add(pool uint32, o wire.PGObject) {
	if !o.Lost {
		return
	}
	layer, name := wire.ParseLayer(o.Name)
	ino, _, isData := wire.ParseDataObject(name)
	n, known := s.listing[pool][ino]
	if !isData || !known && len(s.listing[pool]) >= maxLostFiles {
		return
	}
	if layer != 0 || headOf(o).Removed {
		n.inSnapshots++
	} else {
		n.live++
	}
	s.listing[pool][ino] = n
}

func (s *lostShards) findings(ctx context.Context, o Objects, p fsck.Params) (found []fsck.Finding, _ error) {
	files := map[wire.Ino]lostObjects{}
	for _, inPool := range s.listing {
		maps.Copy(files, inPool)
	}
	if len(files) == 0 {
		return nil, nil
	}
	err := Paths(ctx, o, p, slices.Sorted(maps.Keys(files)), func(ino wire.Ino, path string, err error) {
		what := fmt.Sprintf("%d of its objects, and %d that only snapshots keep, have lost data", files[ino].live, files[ino].inSnapshots)
		if err != nil {
			what += "; no path: " + err.Error()
		}
		found = append(found, fsck.OfLostData(ino, path, what))
	})
	return found, err
}
