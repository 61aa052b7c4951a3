package health

import (
	"cmp"
	"fmt"
	"net"
	"slices"
)

// adviseOnDisks adds to each OSD_DOWN whether the cluster can do without the OSD's disk.
func (s *Status) adviseOnDisks() {
	advice := "; if its store is damaged, it can be replaced: every PG has a copy on a running OSD" +
		" (remove the directory `store` in its data directory, after `capstan osd wipe DEVICE` for a raw disk)"
	lastResort := "; only if the OSD can never start again, replace its store to end their wait"
	reason := s.whyDisksAreNeeded()
	if reason != "" {
		lastResort = ""
	}
	// The wait for an OSD is no reason to deny that OSD its last resort.
	if reason = cmp.Or(reason, WhyShardsAreAwaited(s.maps.OSD)); reason != "" {
		advice = "; keep its disk, which may have the last copy of some data: " + reason
	}
	awaited := map[string]bool{}
	for id := range s.maps.OSD.AwaitingPGs() {
		awaited[fmt.Sprintf("osd.%d", id)] = true
	}
	missingWith := s.monitorsMissingWith()
	readmitted := readmittedNames(s.maps.OSD)
	for _, list := range [][]Warning{s.Warnings, s.ofMaps} {
		for i, w := range list {
			switch {
			case w.Code != "OSD_DOWN", readmitted[w.Subject]:
			case awaited[w.Subject]:
				list[i].Do += "; keep its disk, which may have the newest copy of some PGs" + lastResort
			case missingWith[w.Subject] != "":
				list[i].Do += "; keep its disk, which has not been compared since " + missingWith[w.Subject] + " went missing with it"
			default:
				list[i].Do += advice
			}
		}
	}
}

// monitorsMissingWith names, for each OSD, a monitor on its host that is not in the quorum. The two may
// have seen changes that the other monitors have forgotten (R14).
func (s *Status) monitorsMissingWith() map[string]string {
	missing := map[string]string{}
	for _, m := range s.Mons {
		if m.State != MonSilent && m.State != MonAlone {
			continue
		}
		for id, o := range s.maps.OSD.OSDs {
			if onOneHost(o.Addr, m.Addr) {
				missing[fmt.Sprintf("osd.%d", id)] = m.Name
			}
		}
	}
	return missing
}

func onOneHost(a, b string) bool {
	hostA, _, errA := net.SplitHostPort(a)
	hostB, _, errB := net.SplitHostPort(b)
	return errA == nil && errB == nil && hostA == hostB
}

// whyDisksAreNeeded names data that the running OSDs lack, or is empty. The answer holds for all OSDs
// that are down, since the map does not say which of them are former members with an older copy.
func (s *Status) whyDisksAreNeeded() string {
	om, unserved := s.maps.OSD, 0
	for _, pg := range om.PGs {
		if !slices.ContainsFunc(pg.InSync, om.IsUp) {
			unserved++
		}
	}
	if unserved > 0 {
		return fmt.Sprintf("%d PGs have no copy on a running OSD", unserved)
	}
	for _, w := range s.Warnings {
		if w.Code == "OSD_REFUSES_MAP" || w.Code == "PG_OUTDATED" {
			return "running OSDs may have outdated data (" + w.Code + ")"
		}
	}
	if s.uncompared > 0 {
		return fmt.Sprintf("%d PGs have not been compared since their running OSDs started; "+
			"if this disk is dead, replacing it ends their wait", s.uncompared)
	}
	for _, c := range s.Coding {
		if c.Lost > 0 || c.SpareOSDs < 0 {
			return fmt.Sprintf("pool %s has too few shards on running OSDs", c.Pool)
		}
		if !c.Counted {
			return fmt.Sprintf("the shards of pool %s are still being counted", c.Pool)
		}
	}
	if len(s.damaged) > 0 {
		return "some objects have no good copy on a running OSD"
	}
	return ""
}
