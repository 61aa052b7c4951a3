package daemon

import (
	"github.com/capstan-fs/capstan/internal/cluster/connect"
	"github.com/capstan-fs/capstan/internal/lean"
)

// The bounds of an automatic mds_cache_memory. Beyond the upper one, a cycle of the garbage collector
// takes so long that an administrator should decide.
const minMDSMemory, maxMDSMemory = 96 << 20, 64 << 30

// MDSMemory returns the memory budget of an MDS process.
func MDSMemory(e *connect.Env) uint64 {
	if e.Conf.MDSMemory != 0 {
		return e.Conf.MDSMemory
	}
	available, err := lean.Available()
	budget := automaticMDSMemory(available)
	if err != nil {
		e.Log.Warn().Err(err).Uint64("bytes", budget).Msg("the MDS's memory budget is a guess: set mds_cache_memory")
	}
	return budget
}

// automaticMDSMemory leaves three quarters to the OSDs, the monitor and the page cache of the server.
func automaticMDSMemory(available uint64) uint64 {
	return min(max(available/4, minMDSMemory), maxMDSMemory)
}
