package why

import (
	"context"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// Stalls is one look at the unfinished operations of a cluster.
type Stalls struct{ snapshot *snapshot }

// FindStalls asks all daemons and the given mounts.
func FindStalls(ctx context.Context, c *adminc.Client, mounts []localmount.Info) Stalls {
	return Stalls{takeSnapshot(ctx, c, func() ([]localmount.Info, error) { return mounts, nil })}
}

// Causes returns what the operations over an age wait for, and what the ranks without a lease do. The
// cause with the most victims is first. Waits for file locks and rate limits are intended, and have none.
func (st Stalls) Causes(age time.Duration) []Cause {
	s := st.snapshot
	limitMs := age.Milliseconds()
	var chains []*Link
	addObjects := func(sender string, objects []objecter.OpenOp) {
		for i := range objects {
			if objects[i].SinceMs > limitMs {
				l := s.object(&objects[i])
				chains = append(chains, &Link{At: sender, What: l.What, SinceMs: l.SinceMs, On: l.On})
			}
		}
	}
	clear(s.shown)
	for _, m := range s.mounts {
		addObjects("mount "+m.Point, m.Objects)
		// A mount's other waits are for many objects or for each other, and may be long despite progress.
		for _, w := range m.Waits {
			if w.SinceMs > limitMs && asksRank(&w) && w.Op != "SETLKW" {
				chains = append(chains, s.mountWait(m, &w))
			}
		}
	}
	for _, r := range s.ranks {
		if r.LeaseMs <= 0 && serves(r.State) && s.holder(r.Rank) == r.Daemon {
			l := s.rankStalled(r.Rank)[0]
			l.SinceMs = -r.LeaseMs
			chains = append(chains, l)
		}
		addObjects(r.Daemon, r.Objects)
		for i := range r.Waits {
			if w := &r.Waits[i]; w.SinceMs > limitMs && !forFileLock(w) {
				chains = append(chains, s.rankWait(r, w, nil))
			}
		}
	}
	for _, name := range s.osdNames() {
		for i := range s.osds[name].Ops {
			if x := &s.osds[name].Ops[i]; x.SinceMs > limitMs && !s.shown[x] {
				chains = append(chains, s.osdOp(name, x))
			}
		}
	}
	return causesOf(chains)
}

// Requests yields those that are parked at a rank, with its daemon, unless they wait for a file lock.
func (st Stalls) Requests(yield func(daemon string, w *mds.Wait) bool) {
	for _, r := range st.snapshot.ranks {
		for i := range r.Waits {
			if w := &r.Waits[i]; w.Kind == "request" && !forFileLock(w) && !yield(r.Daemon, w) {
				return
			}
		}
	}
}

// forFileLock holds in every stage of such a request, since its age includes the wait for the holder.
func forFileLock(w *mds.Wait) bool { return w.Stage == "file-lock" || w.Op == wire.OpSetlk.String() }

// Silent describes a daemon that the maps list as running, and that has not answered with this error.
func (st Stalls) Silent(name string, err error) Cause {
	st.snapshot.silent[name] = err
	return causesOf(st.snapshot.trouble(name))[0]
}
