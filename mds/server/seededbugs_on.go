//go:build seededbugs

package server

import (
	"os"
	"strconv"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/mds"
)

// seededBugs lets `make fault-bugs` break the ranks of real daemons. No release has this build tag.
func seededBugs() mds.Fault {
	bugs, err := strconv.ParseUint(os.Getenv("CAPSTAN_SEEDED_BUGS"), 10, 64)
	must.Holdf(err == nil, "CAPSTAN_SEEDED_BUGS: %v", err)
	return mds.Fault(bugs)
}
