package advice

import (
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
)

// Fullest names the OSD with the highest utilization.
func Fullest(om *clustermap.OSDMap) string {
	name, most := "an OSD", -1.0
	for _, id := range om.OSDIDs() {
		if o := om.OSDs[id]; o.Up && o.Total > 0 && float64(o.Used)/float64(o.Total) > most {
			name, most = fmt.Sprintf("osd.%d", id), float64(o.Used)/float64(o.Total)
		}
	}
	return name
}
