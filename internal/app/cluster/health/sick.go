package health

import (
	"context"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
	"github.com/capstan-fs/capstan/internal/triage"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

var sickCodes = map[triage.Kind]string{
	triage.Network:  "NETWORK",
	triage.HungDisk: "DISK_HUNG",
	triage.SlowDisk: "OSD_SLOW",
	triage.Unsteady: "OSD_UNSTEADY",
}

// fetchSick asks the leading monitor for the half-broken parts.
func (s *Status) fetchSick(ctx context.Context, m *monc.Client) error {
	findings, err := connect.ParseSuspects(connect.MonCommand(ctx, m, "suspects"))
	if err != nil {
		return err
	}
	for _, f := range slices.Backward(findings) {
		s.addSick(f)
	}
	return nil
}

func (s *Status) addSick(f triage.Finding) {
	code, known := sickCodes[f.Kind]
	if !known { // of a newer release; its OSDs are still shown as down
		return
	}
	if f.Obstacle != "" {
		s.warnFirst(warn(code, f.Subject, "", "%s. Nothing is taken out: %s", f.Evidence, f.Obstacle))
		return
	}
	what := f.Evidence
	if f.ProbationSeconds > 0 {
		what += fmt.Sprintf(". It is quarantined until it has passed its probes for %d s more", f.ProbationSeconds)
	}
	s.warnFirst(warn(code, f.Subject, "", "%s", what))
	for _, id := range f.OSDs {
		explainKeptDown(s.Warnings, id, f.Subject)
		explainKeptDown(s.ofMaps, id, f.Subject)
		if f.Kind == triage.Network {
			s.badLinks = append(s.badLinks, netaddr.Host(s.maps.OSD.OSDs[id].Addr))
		}
	}
}

// explainKeptDown replaces the advice to start an OSD that runs.
func explainKeptDown(warnings []Warning, id wire.OSDID, sick string) {
	name := fmt.Sprint("osd.", id)
	for i, w := range warnings {
		if w.Code == "OSD_DOWN" && w.Subject == name {
			warnings[i] = warn(w.Code, name, "repair that; the OSD returns by itself", "%s runs, but is kept down because of the fault of %s", name, sick)
		}
	}
}
