package health

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/advice"
	"github.com/capstan-fs/capstan/wire"
)

// A readmitted OSD gives up its history when it next starts. The map does not say whether the operator
// has chosen that, or is only saving the files of the other history first. The advice must suit both.

// readmittedStep is the advice for a readmitted OSD, which is down until it gives up its history.
func readmittedStep(id wire.OSDID, howToStart string) string {
	return fmt.Sprintf("it was readmitted, so its next start replaces its replicas and gives up its history; "+
		"if you are saving the files of both histories, keep its server stopped, and run `capstan osd out %[1]d` if I/O waits; "+
		"once you have chosen the present monitors' history, start it (%[2]s), and run `capstan osd in %[1]d` if it is out; "+
		"keep its disk", id, howToStart)
}

// readmittedNames returns the subjects of the warnings about such OSDs.
func readmittedNames(om *clustermap.OSDMap) map[string]bool {
	names := map[string]bool{}
	for _, id := range om.ReadmittedOSDs() {
		names[fmt.Sprintf("osd.%d", id)] = true
	}
	return names
}

// guardReadmitted applies cautionBeforeStarts to all warnings so far.
func (s *Status) guardReadmitted() {
	cautionBeforeStarts(s.maps.OSD, s.Warnings)
	cautionBeforeStarts(s.maps.OSD, s.ofMaps)
}

// cautionBeforeStarts qualifies all advice to start something, since a server starts its OSDs together
// with its other daemons. It goes by the text, so that it covers every code. It may be repeated.
func cautionBeforeStarts(om *clustermap.OSDMap, list []Warning) {
	caution := advice.BeforeAnyStart(om)
	if caution == "" {
		return
	}
	readmitted := readmittedNames(om)
	for i, w := range list {
		explained := w.Code == "OSD_DOWN" && readmitted[w.Subject] || strings.Contains(w.Do, caution)
		if !explained && strings.Contains(w.Do, "start") {
			list[i].Do = caution + w.Do
		}
	}
}
