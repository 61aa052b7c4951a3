package health

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mds"
)

func isAboutSpace(w Warning) bool { return w.Code == "OSD_FULL" || w.Code == "OSD_NEARFULL" }

// explainSpace adds to the warnings about full OSDs what holds space besides the visible files. Ranks
// that do not answer are left out.
func explainSpace(ctx context.Context, c *adminc.Client, warnings []Warning) {
	if c.ClientKey || !slices.ContainsFunc(warnings, isAboutSpace) {
		return
	}
	var ranks []mds.Kept
	for _, a := range adminc.Survey[mds.Kept](ctx, c, c.Names("mds."), "kept") {
		if a.Err == nil {
			ranks = append(ranks, a.Value)
		}
	}
	what, do := describeKept(ranks)
	for i, w := range warnings {
		if isAboutSpace(w) {
			warnings[i].What, warnings[i].Do = w.What+what, do+w.Do
		}
	}
}

// describeKept returns what to append to the cause, and what to put before the remedy.
func describeKept(ranks []mds.Kept) (what, do string) {
	var all mds.Kept
	for _, k := range ranks {
		if k.Snapshots+k.DeletedSnapshots > all.Snapshots+all.DeletedSnapshots {
			all.Snapshots, all.DeletedSnapshots, all.OldestSnapshot = k.Snapshots, k.DeletedSnapshots, k.OldestSnapshot
		}
		all.DeletedFiles, all.DeletedBytes = all.DeletedFiles+k.DeletedFiles, all.DeletedBytes+k.DeletedBytes
	}
	var holders []string
	if all.Snapshots > 0 {
		holders = append(holders, fmt.Sprintf("%d snapshots, the oldest being %s", all.Snapshots, all.OldestSnapshot))
		do = "deleting a file frees nothing while a snapshot has it: `capstan snap du` shows what each keeps; "
	}
	if all.DeletedSnapshots > 0 {
		holders = append(holders, fmt.Sprintf("%d deleted snapshots that clones or older snapshots need, or that are being freed", all.DeletedSnapshots))
	}
	if all.DeletedBytes > 0 {
		holders = append(holders, fmt.Sprintf("%s in %d deleted files that are open or being purged", report.Size(all.DeletedBytes), all.DeletedFiles))
	}
	if len(holders) == 0 {
		return "", ""
	}
	return "; space is also held by " + strings.Join(holders, "; by "), do
}
