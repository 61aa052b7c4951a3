package dashboard

import (
	"cmp"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/top"
	"github.com/capstan-fs/capstan/internal/base/usage"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
)

// Limits of the subtree map.
const (
	maxTiles = 12 // of one rank
	hotDirs  = 4  // in one tile
	hotDepth = 2  // below the root of its subtree
)

// rankTiles is one rank's part of the subtree map.
type rankTiles struct {
	Rank    int     `json:"rank"`
	Daemon  string  `json:"daemon"`
	Silent  bool    `json:"silent"` // the tiles, if any, are from its last answer
	Load    float64 `json:"load"`
	Tiles   []tile  `json:"tiles"`
	Omitted int     `json:"omitted"`
}

// tile is a subtree, or all fragments that a rank has of one directory.
type tile struct {
	Path      string   `json:"path"`
	Ino       string   `json:"ino"`
	Fragments int      `json:"fragments"`
	Load      float64  `json:"load"`
	Hot       []hotDir `json:"hot"`
}

type hotDir struct {
	Path string `json:"path"`
	Ino  string `json:"ino"`
	top.Rates
}

// subtreeMap remembers the last answer of each rank.
type subtreeMap struct {
	ranks  map[int]inspect.RankSubtrees
	silent map[int]bool
}

// update takes the answers of one poll. Without the monitors' maps, the set of ranks only grows.
func (m *subtreeMap) update(answers []inspect.RankSubtrees, cluster adminc.Maps) {
	before := m.ranks
	m.ranks, m.silent = map[int]inspect.RankSubtrees{}, map[int]bool{}
	expected := slices.Collect(maps.Keys(before))
	if cluster.Err == nil {
		expected = nil
		for rank := range cluster.FS.Ranks {
			if cluster.FS.Wanted(rank) {
				expected = append(expected, int(rank))
			}
		}
	}
	for _, rank := range expected {
		last := before[rank]
		last.Rank = rank
		m.ranks[rank], m.silent[rank] = last, true
	}
	for _, a := range answers {
		m.ranks[a.Rank], m.silent[a.Rank] = a, false
	}
}

// owners lists the ranks that have ever answered, the silent ones last.
func (m *subtreeMap) owners() (list []inspect.RankSubtrees) {
	for _, silent := range []bool{false, true} {
		for _, rank := range slices.Sorted(maps.Keys(m.ranks)) {
			if m.silent[rank] == silent && m.ranks[rank].Daemon != "" {
				list = append(list, m.ranks[rank])
			}
		}
	}
	return list
}

// tiles returns each rank's busiest subtrees, in the order of their paths. The sample may be nil.
func (m *subtreeMap) tiles(sample *top.Sample) (list []rankTiles) {
	for _, rank := range slices.Sorted(maps.Keys(m.ranks)) {
		r := rankTiles{Rank: rank, Daemon: m.ranks[rank].Daemon, Silent: m.silent[rank], Tiles: []tile{}}
		index := map[string]int{}
		for _, s := range m.ranks[rank].Subtrees {
			if _, ok := index[s.Path]; !ok {
				index[s.Path], r.Tiles = len(r.Tiles), append(r.Tiles, tile{Path: s.Path, Ino: s.Ino})
			}
			t := &r.Tiles[index[s.Path]]
			t.Load, r.Load = t.Load+s.Load, r.Load+s.Load
			if s.From != "" {
				t.Fragments++
			}
		}
		slices.SortStableFunc(r.Tiles, func(a, b tile) int { return cmp.Compare(b.Load, a.Load) })
		r.Tiles, r.Omitted = r.Tiles[:min(len(r.Tiles), maxTiles)], max(0, len(r.Tiles)-maxTiles)
		slices.SortFunc(r.Tiles, func(a, b tile) int { return cmp.Compare(a.Path, b.Path) })
		if sample != nil {
			r.addHotDirs(sample)
		}
		list = append(list, r)
	}
	return list
}

// addHotDirs gives each of the rank's entries to the deepest tile that holds it.
func (r *rankTiles) addHotDirs(sample *top.Sample) {
	parts := make([]top.Sample, len(r.Tiles))
	for _, e := range sample.Entries {
		for i, t := range slices.Backward(r.Tiles) {
			if e.Rank == r.Rank && e.Path != "" && usage.Within(e.Path, t.Path) {
				parts[i].Entries = append(parts[i].Entries, e)
				break
			}
		}
	}
	for i := range r.Tiles {
		t := &r.Tiles[i]
		q := top.Query{Tables: []top.Grouping{top.ByDir}, Under: t.Path, Depth: hotDepth, Limit: hotDirs, UserName: func(uint32) string { return "" }}
		for _, row := range q.Run(&parts[i]).Tables[0].Rows {
			t.Hot = append(t.Hot, hotDir{row.Path, row.Ino, row.Rates})
		}
	}
}
