package why

import (
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds"
	mdsserver "github.com/capstan-fs/capstan/mds/server"
	"github.com/capstan-fs/capstan/wire"
)

// serves reports whether a rank in this state answers requests.
func serves(state string) bool {
	return state == clustermap.RankActive.String() || state == clustermap.RankStopping.String()
}

// rankState describes a rank from the FS map, or the monitors if they did not answer.
func (s *snapshot) rankState(n int32) []*Link {
	at, r := fmt.Sprintf("mds rank %d", n), s.rank(n)
	if s.fm == nil && r == nil {
		return s.monitors()
	}
	if s.fm == nil {
		return []*Link{{At: at, What: fmt.Sprintf("is in state %s, held by %s", r.State, r.Daemon), On: append(s.recovery(r), s.monitors()...)}}
	}
	in := s.fm.Ranks[wire.Rank(n)]
	switch {
	case in.State == clustermap.RankDamaged:
		return []*Link{{At: at, What: "is damaged: it has stopped at an object that it cannot read", Do: fmt.Sprintf("start an OSD that may have a good copy and run `capstan fs repaired %d`; otherwise run `capstan fsck --repair`", n)}}
	case in.Daemon.Name == "":
		return []*Link{{At: at, What: "has no daemon", Do: s.launcher.AddMDS(s.fm.MaxRanks) + "; `capstan events` says which held it"}}
	}
	name := "mds." + strings.TrimPrefix(in.Daemon.Name, "mds.")
	l := &Link{At: at, What: fmt.Sprintf("is in state %v, held by %s at %s", in.State, name, in.Daemon.Addr), On: s.trouble(name)}
	switch {
	case l.On != nil:
	case r != nil:
		l.On = s.recovery(r)
	case !s.admin.ClientKey:
		l.On = []*Link{{At: name, What: "has not started the rank: it waits for the newest maps, or is reading the journal as a standby",
			On: s.opsOf(in.Daemon.Instance.String())}}
	}
	return []*Link{l}
}

// recovery says what a rank waits for before it serves.
func (s *snapshot) recovery(r *mdsserver.Waits) []*Link {
	out := s.objectsOf(r.Objects, "")
	for i := range r.Waits {
		if w := &r.Waits[i]; w.Stage == "rank" && w.Client == "" {
			out = append(out, s.owners(r, w, []*mds.Wait{w})...)
		}
	}
	if hosts := s.reconnecting[r.Rank]; hosts != nil {
		out = append(out, &Link{At: r.Daemon, What: "waits for clients to reconnect: " + nameSome(hosts, func(host string) string { return host })})
	}
	if out == nil {
		out = []*Link{{At: r.Daemon, What: "waits for no OSD and no client: it is working, or waits for a lease to end"}}
	}
	return out
}

// rankWait describes a wait at a rank and what blocks it. Seen guards against cycles.
func (s *snapshot) rankWait(r *mdsserver.Waits, w *mds.Wait, seen []*mds.Wait) *Link {
	what := w.What
	if w.Lock != "" {
		what += ", waiting for the lock " + w.Lock
	} else if w.Stage != "answer" {
		what += ", waiting (" + w.Stage + ")"
	}
	if w.Tid != 0 {
		what += fmt.Sprintf(" [request %s:%d]", w.Client, wire.Tid(w.Tid)&^wire.ReadTid)
	}
	l := &Link{At: r.Daemon, What: what, SinceMs: w.SinceMs}
	if slices.Contains(seen, w) {
		l.What += " (a cycle of waits: this is a bug)"
		return l
	}
	l.On = s.owners(r, w, append(seen, w))
	return l
}

func (s *snapshot) owners(r *mdsserver.Waits, w *mds.Wait, seen []*mds.Wait) (out []*Link) {
	for i := range w.On {
		on := &w.On[i]
		switch on.Kind {
		case "client":
			out = append(out, s.clientOwner(on))
		case "request":
			out = append(out, s.requestOwner(r, on, seen))
		case "journal":
			out = append(out, s.journal(r, on.Text))
		case "object", "recovery":
			l := &Link{At: r.Daemon, What: "waits for " + on.Text, On: s.objectsOf(r.Objects, on.Ino), secondary: true}
			if len(l.On) == 0 {
				l.On = s.objectsOf(r.Objects, "")
			}
			out = append(out, l)
		case "monitors":
			out = append(out, &Link{At: r.Daemon, What: "waits for " + on.Text, On: s.monitors()})
		case "file-lock":
			l := &Link{At: fmt.Sprintf("process %d on %s", on.PID, on.Host), What: lockRole(on.Text)}
			if s.isLocal(on.Host) {
				l.What += " (" + comm(int(on.PID)) + ")"
				l.On = s.stopped(int(on.PID))
			}
			out = append(out, l)
		default:
			l := &Link{At: r.Daemon, What: "waits for " + on.Text, SinceMs: on.SinceMs, DeadlineMs: on.DeadlineMs, secondary: true}
			if on.Kind == "rank" && on.Rank != r.Rank {
				l.On = s.acrossRanks(r.Rank, on.Rank, w, seen)
			}
			out = append(out, l)
		}
	}
	return out
}

// lockRole turns the rank's "the file lock of pid N in job J on HOST, who holds it" into what that process does.
func lockRole(text string) string {
	job := ""
	if _, rest, inJob := strings.Cut(text, " in job "); inJob {
		job = " (job " + rest[:max(strings.LastIndex(rest, " on "), 0)] + ")"
	}
	switch {
	case strings.HasSuffix(text, ", who holds it"):
		return "holds the file lock" + job
	case strings.HasSuffix(text, ", who is before it in the queue"):
		return "is ahead in the queue for the file lock" + job
	}
	return "is waited for: " + text
}

func (s *snapshot) requestOwner(r *mdsserver.Waits, on *mds.On, seen []*mds.Wait) *Link {
	for i := range r.Waits {
		if x := &r.Waits[i]; x.Client == on.Client && x.Tid == on.Tid && on.Tid != 0 && x.Kind == "request" {
			return s.rankWait(r, x, seen)
		}
	}
	return &Link{At: r.Daemon, What: on.Text, SinceMs: on.SinceMs, secondary: true}
}

// journal is the rank's journal and the object writes that carry it.
func (s *snapshot) journal(r *mdsserver.Waits, text string) *Link {
	if text == "" {
		text = fmt.Sprintf("durable up to %d of %d", r.Journal.Durable, r.Journal.End)
	}
	l := &Link{At: r.Daemon, What: "waits for its journal: " + text, SinceMs: r.Journal.SinceMs, secondary: true}
	for i := range r.Objects {
		if o := &r.Objects[i]; strings.HasPrefix(o.Object, "journal.") {
			l.On = append(l.On, s.object(o))
		}
	}
	return l
}
