package monlist

import (
	"encoding/json"
	"errors"
	"io/fs"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/smallfile"
)

// growthRecord has a file of its own. It must outlast an edit of mon_addrs, and older releases
// would drop it when they rewrite the list.
type growthRecord struct {
	Cluster string `json:"cluster"`
	clustermap.Growth
}

// GrowthPath names the file that Growth reads.
func (l List) GrowthPath() string { return l.Conf.Path + ".grown" }

// Growth returns what the processes with this configuration have seen of the cluster's growth.
func (l List) Growth() clustermap.Growth {
	if l.Conf.Path == "" {
		return clustermap.Growth{}
	}
	var r growthRecord
	b, err := smallfile.Read(l.GrowthPath(), maxFileMiB)
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.Log.Warn().Err(err).Msgf("ignoring %s", l.GrowthPath())
	}
	if err != nil || r.Cluster != l.Conf.Cluster.String() {
		return clustermap.Growth{}
	}
	return r.Growth
}

// RememberGrowth saves g if it is newer than the file. It waits only briefly for the disk.
func (l List) RememberGrowth(g clustermap.Growth) {
	l.saveBriefly(func() {
		if !g.After(l.Growth()) {
			return
		}
		b, err := json.Marshal(growthRecord{l.Conf.Cluster.String(), g})
		if err == nil {
			err = atomicfile.Write(l.GrowthPath(), b, 0o644)
		}
		if err != nil { // as for every user who may only read the configuration
			l.Log.Debug().Err(err).Msg("cannot remember that the cluster has several monitors")
		}
	})
}
