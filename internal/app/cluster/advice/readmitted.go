package advice

import (
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
)

// BeforeAnyStart returns what must precede the advice to start a daemon, or "" if no OSD would give up its
// history at its next start. The map may be nil.
func BeforeAnyStart(m *clustermap.OSDMap) string {
	if m == nil {
		return ""
	}
	readmitted := m.ReadmittedOSDs()
	if len(readmitted) == 0 {
		return ""
	}
	return fmt.Sprintf("leave the servers of %s stopped while you save the files of both histories, "+
		"because a readmitted OSD replaces its replicas when it starts; apart from that, ", clustermap.OSDNames(readmitted))
}
