package maintain

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// shardFacts remembers one dump of the coded PGs, and the verdicts that follow from it. Each survey asks
// the leader whether the dump still holds. So the facts are never older than a new dump would be, and a
// survey without a leader fails as before.
type shardFacts struct {
	of    *clustermap.OSDMap
	stamp string // of the leader, from before the dump; empty: the dump serves one survey

	pgs       []codedPG
	onOSD     map[wire.OSDID][]int // indexes into pgs
	uncounted []int                // the first such PG, if any
	reasons   map[string][]Reason  // by the stopping OSDs
}

// refreshed returns f if it is still true, and otherwise new facts. f may be nil.
func (f *shardFacts) refreshed(m *clustermap.OSDMap, ask asker) (*shardFacts, error) {
	next := &shardFacts{of: m, onOSD: map[wire.OSDID][]int{}, reasons: map[string][]Reason{}}
	if !m.UsesCoding() {
		return next, nil
	}
	var err error
	if next.stamp, err = ask.shardsStamp(); err != nil {
		return nil, err
	}
	if f != nil && f.of == m && f.stamp != "" && f.stamp == next.stamp {
		return f, nil
	}
	if next.pgs, err = ask.codedPGs(); err != nil {
		return nil, err
	}
	for i, pg := range next.pgs {
		for _, id := range pg.Coding.Holders {
			next.onOSD[id] = append(next.onOSD[id], i)
		}
		if !pg.Coding.Counted && next.uncounted == nil {
			next.uncounted = []int{i}
		}
	}
	return next, nil
}

// shardsStamp is empty if the leader is too old to know the command.
func (ask asker) shardsStamp() (stamp string, _ error) {
	reply, err := ask("shards", "stamp")
	if _, older := errors.AsType[*mon.Refused](err); older {
		return "", nil
	} else if err != nil {
		return "", err
	}
	err = json.Unmarshal(reply, &stamp)
	return stamp, err
}

// shardReasons is view.shardReasons. The caller must not change the result.
func (f *shardFacts) shardReasons(v view) []Reason {
	osds := v.osds()
	key := fmt.Sprint(osds)
	reasons, known := f.reasons[key]
	if !known {
		indexes := slices.Clone(f.uncounted)
		for _, id := range osds {
			indexes = append(indexes, f.onOSD[id]...)
		}
		slices.Sort(indexes)
		var pgs []codedPG
		for _, i := range slices.Compact(indexes) {
			pgs = append(pgs, f.pgs[i])
		}
		reasons = v.shardReasons(pgs)
		f.reasons[key] = reasons
	}
	return reasons
}
