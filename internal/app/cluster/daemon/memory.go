package daemon

import (
	"cmp"
	"os"
	"strconv"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/base/lean"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// The bounds of an automatic mds_cache_memory. Beyond the upper one, a cycle of the garbage collector
// takes so long that an administrator should decide.
const minMDSMemory, maxMDSMemory = 96 << 20, 64 << 30

// requestEnv has the bytes that the pod of a server requests. Kubernetes promises it no more than that.
const requestEnv = "CAPSTAN_MEMORY_REQUEST"

// mdsMemory returns the memory budget of an MDS process.
func mdsMemory(c *conf.Config, log zerolog.Logger) uint64 {
	if c.MDSMemory != 0 {
		return c.MDSMemory
	}
	available, err := lean.Available()
	if requested, parseErr := strconv.ParseUint(os.Getenv(requestEnv), 10, 64); parseErr == nil && requested > 0 {
		available, err = min(cmp.Or(available, requested), requested), nil
	}
	budget := automaticMDSMemory(available, c.MDSPerServer)
	if err != nil {
		log.Warn().Err(err).Uint64("bytes", budget).Msg("the MDS's memory budget is a guess: set mds_cache_memory")
	}
	return budget
}

// automaticMDSMemory leaves three quarters to the OSDs, the monitor and the page cache of the server.
// Its MDS daemons share the rest.
func automaticMDSMemory(available uint64, daemons int) uint64 {
	return min(max(available/4/uint64(max(daemons, 1)), minMDSMemory), maxMDSMemory)
}
