package health

import (
	"cmp"
	"slices"
)

// causesFirst lists the codes that explain others, each before those that it can cause.
var causesFirst = []string{
	"NETWORK", "DISK_HUNG", "OSD_UNSTEADY", "OSD_SLOW",
	"WRONG", "OSD_REFUSES_MAP", "OSD_HOST_FULL", "OSD_FULL", "PG_LOST", "PG_CLOSED", "RANK_DAMAGED",
	"BLOCKED", // it names the end of a chain, whereas a daemon may be down without harm
	"DAEMON_SILENT", "OSD_DOWN", "MON_DISK", "MON_DOWN",
}

// symptoms lists the codes that name only victims.
var symptoms = []string{"WAITING", "SLOW_OPS"}

// sortWarnings puts causes first, then the other errors, the other warnings, and symptoms.
func sortWarnings(list []Warning) {
	place := func(w Warning) int {
		switch i := slices.Index(causesFirst, w.Code); {
		case i >= 0:
			return i - len(causesFirst)
		case w.Severity == sevError:
			return 0
		case !slices.Contains(symptoms, w.Code):
			return 1
		}
		return 2
	}
	slices.SortStableFunc(list, func(a, b Warning) int { return cmp.Compare(place(a), place(b)) })
}
