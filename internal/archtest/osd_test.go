package archtest

import "strings"

// osdComponents lists what each package of osd/internal may import of the others, besides env. Each
// is a pure core. The protocols import only the shared state, and reach each other through
// interfaces that package osd connects.
var osdComponents = map[string]string{
	"env":      "",
	"sched":    "",
	"throttle": "",
	"blockmap": "",
	"object":   "sched blockmap",
	"acting":   "",
	"pglog":    "object",
	"space":    "object",

	"lease":       "acting",
	"membership":  "acting pglog",
	"replication": "acting pglog object space",
	"reconcile":   "acting pglog object sched",
	"recovery":    "acting pglog object sched",
	"repair":      "acting pglog object sched",
	"scrub":       "acting pglog object sched",
	"shards":      "object sched",
	"coder":       "acting pglog object sched blockmap",
	"lostcount":   "sched",
	"deletion":    "acting pglog object sched",
}

func init() {
	for name, uses := range osdComponents {
		pkg := "osd/internal/" + name
		allowed[pkg] = []string{"clustermap", "wire"}
		for _, used := range strings.Fields("env " + uses) {
			allowed[pkg] = append(allowed[pkg], "osd/internal/"+used)
		}
		allowed["osd"], cores = append(allowed["osd"], pkg), append(cores, pkg)
	}
	const erasure = "internal/base/erasure"
	for _, pkg := range []string{"osd/internal/blockmap", "osd/internal/coder"} {
		allowed[pkg] = append(allowed[pkg], erasure)
	}
	for _, pkg := range []string{"osd", "osd/internal/blockmap", "osd/internal/coder"} {
		allowed[pkg] = append(allowed[pkg], "internal/base/frames")
	}
	allowed["osd/internal/coder"] = append(allowed["osd/internal/coder"], "internal/base/lostdata")
	for _, pkg := range []string{"osd", "osd/internal/object"} {
		allowed[pkg] = append(allowed[pkg], "internal/base/layers", "internal/base/lostdata")
	}
}
