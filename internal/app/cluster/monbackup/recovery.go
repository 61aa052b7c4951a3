package monbackup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// epochGap is added to epochs and intervals. Mounts and ranks may have seen a few maps that
// reached no OSD's disk, and they ignore maps that are not newer.
const epochGap = 1000

// Recovery collects the OSDs' copies of the maps.
type Recovery struct {
	state  mon.State
	heard  map[wire.Member]bool
	silent map[string]error // by OSD: why it has not answered

	backup mapfile.Copy // without an owner
	copies []mapfile.Copy
}

// NewRecovery starts from a backup.
func NewRecovery(backup mon.State) *Recovery {
	return &Recovery{state: backup, heard: map[wire.Member]bool{}, silent: map[string]error{},
		backup: mapfile.Copy{OSD: backup.OSD, FS: backup.FS}}
}

// Add takes in the copy of one OSD.
func (r *Recovery) Add(c mapfile.Copy) error {
	if c.OSD.Cluster != r.state.OSD.Cluster {
		return fmt.Errorf("the maps of osd.%d are of cluster %v, the backup is of %v", c.Owner.ID, c.OSD.Cluster, r.state.OSD.Cluster)
	}
	r.heard[c.Owner] = true
	if c.OSD.Equal(r.state.OSD) { // most are, and a large cluster's would not all fit in memory
		c.OSD = r.state.OSD
	}
	r.copies = append(r.copies, c)
	// A map of another history lacks a feature because it was never turned on there.
	hides := func(later, earlier *clustermap.OSDMap) bool {
		return osdMapHides(later, earlier) && !later.Diverges(earlier)
	}
	if supersedes(c.OSD, r.state.OSD, c.OSD.Epoch > r.state.OSD.Epoch, hides) {
		r.state.OSD = c.OSD
	}
	if supersedes(c.FS, r.state.FS, c.FS.Epoch > r.state.FS.Epoch, fsMapHides) {
		r.state.FS = c.FS
	}
	return nil
}

// Missing names the OSDs of the newest map whose copies have not been added.
func (r *Recovery) Missing() (names []string) {
	for _, id := range r.state.OSD.OSDIDs() {
		if !r.heard[wire.Member{ID: id, UUID: r.state.OSD.OSDs[id].UUID}] {
			names = append(names, fmt.Sprintf("osd.%d", id))
		}
	}
	return names
}

// AskOSDs adds the copies of running OSDs. It repeats while it finds newer maps, which may name
// more OSDs or other addresses. Those that do not answer stay Missing.
func (r *Recovery) AskOSDs(ctx context.Context, c adminc.Client) error {
	for asked := wire.Epoch(0); asked < r.state.OSD.Epoch; {
		asked = r.state.OSD.Epoch
		c.Maps = func() adminc.Maps { return adminc.Maps{OSD: r.state.OSD, FS: r.state.FS} }
		for _, a := range adminc.Survey[[]byte](ctx, &c, r.Missing(), "saved-maps") {
			if a.Err != nil {
				r.silent[a.Daemon] = a.Err
				continue
			}
			saved, err := mapfile.DecodeCopy(a.Value)
			if err == nil {
				err = r.Add(saved)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", a.Daemon, err)
			}
		}
	}
	return ctx.Err()
}

// causes has a line for each OSD that was asked in vain.
func (r *Recovery) causes(names []string) string {
	var lines strings.Builder
	for _, name := range names {
		if err := r.silent[name]; err != nil {
			fmt.Fprintf(&lines, "\n%s did not answer: %v", name, err)
		}
	}
	return lines.String()
}

// isNamed reports whether a list has an OSD's name, or its number.
func isNamed(name string, list []string) bool {
	return slices.Contains(list, name) || slices.Contains(list, strings.TrimPrefix(name, "osd."))
}

// State returns the state to restart from. Every missing OSD must be named in without, since it
// may be the only one that knows of later writes.
func (r *Recovery) State(without []string) (mon.State, error) {
	missing := slices.DeleteFunc(r.Missing(), func(name string) bool { return isNamed(name, without) })
	if len(missing) > 0 {
		return mon.State{}, fmt.Errorf("the maps of %s are missing, and may be newer than epoch %d: "+
			"copy the file %q from each one's data directory and pass it with --maps; "+
			"or pass --without %[1]s, which gives up any writes that no other OSD has%[4]s",
			strings.Join(missing, ","), r.state.OSD.Epoch, mapfile.Name, r.causes(missing))
	}
	s, mons := r.state, *r.state.Mon
	s.OSD, s.FS, s.Mon = s.OSD.Clone(), s.FS.Clone(), &mons
	if first, forked := r.firstHistory(without); forked {
		if err := r.checkKnowsAll(first, without); err != nil {
			return mon.State{}, err
		}
		s.OSD, s.FS = r.rejoin(first)
	} else if kept := r.newestWithout(without); kept.OSD.Diverges(s.OSD) || r.leavesOutFork(kept, without) {
		s.OSD, s.FS = r.rejoin(kept)
	}
	r.readmitRejected(s.OSD, without)
	s.OSD.Epoch += epochGap // the last era goes on, so whoever has another leader's map is fenced
	s.FS.Epoch += epochGap
	s.Mon.Epoch += epochGap
	readmits := len(s.OSD.ReadmittedOSDs()) > 0
	for id, pg := range s.OSD.PGs {
		pg.Interval += epochGap
		if readmits && s.OSD.Pools[id.Pool].Coding.Used() {
			pg.Rewound = pg.Interval
		}
		s.OSD.PGs[id] = pg
	}
	return s, nil
}
