package why

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/mds"
)

// process starts a chain at a process. On is its operation in a mount.
func (s *snapshot) process(pid int, on *Link) *Link {
	l := &Link{At: fmt.Sprintf("process %d", pid), What: comm(pid)}
	if pid == 0 {
		l.At, l.What = "a mount of this machine", "background work"
	}
	if on != nil {
		l.On = []*Link{on}
		l.SinceMs = on.SinceMs
	}
	return l
}

// mountWait is what an operation of a mount waits for.
func (s *snapshot) mountWait(m *mountState, w *client.Waiting) *Link {
	l := &Link{At: "mount " + m.Point, What: fmt.Sprintf("%s of ino %s waits for %s", w.Op, w.Ino, w.On), SinceMs: w.SinceMs}
	if s.admin.ClientKey && asksRank(w) {
		l.On = s.unaskedRank(rankOf(w))
		return l
	}
	switch w.For {
	case "rate":
		return l
	case "request":
		l.On = s.request(m, w)
	case "caps", "range":
		l.On = s.capsOf(m, w)
	case "safe":
		if r := s.rank(rankOf(w)); r != nil {
			l.On = append(l.On, s.journal(r, ""))
		}
	case "osd":
		l.On = s.objectsOf(m.Objects, w.On2)
	case "kernel":
		l.On = []*Link{{At: "the kernel of this host", What: "has not finished an invalidation: a page of the file is locked by a reader or writer that waits itself"}}
	default:
		for _, g := range m.Giving {
			if g.Ino == w.On2 || g.Ino == w.Ino {
				l.On = append(l.On, s.revoke(m, &g))
			}
		}
		if len(l.On) == 0 {
			l.On = s.objectsOf(m.Objects, w.Ino)
		}
	}
	if len(l.On) == 0 && w.For != "turn" {
		l.On = s.noRank(m, rankOf(w))
	}
	return l
}

// request follows a request to the rank.
func (s *snapshot) request(m *mountState, w *client.Waiting) []*Link {
	if r := s.rank(rankOf(w)); r != nil { // each session counts its own tids
		for i := range r.Waits {
			if x := &r.Waits[i]; x.Client == m.Client && x.Tid == w.Tid && x.Kind != "ask" {
				return []*Link{s.rankWait(r, x, nil)}
			}
		}
	}
	return s.noRank(m, rankOf(w))
}

// noRank says why a rank does not answer although nothing is parked there.
func (s *snapshot) noRank(m *mountState, rank int32) []*Link {
	for _, x := range m.Sessions {
		if x.Rank == rank && x.State != "open" {
			return []*Link{{At: "mount " + m.Point, What: "has no session with the rank (" + x.State + ")", On: s.rankState(rank)}}
		}
	}
	if s.admin.ClientKey {
		return s.trouble(s.holder(rank))
	}
	if stalled := s.rankStalled(rank); stalled != nil {
		return stalled
	}
	return []*Link{{At: s.at(s.rank(rank).Daemon), What: "has not parked it: the request or its reply is in transit", secondary: true}}
}

// capsOf names who has the caps that a mount waits for.
func (s *snapshot) capsOf(m *mountState, w *client.Waiting) (out []*Link) {
	for i := range m.Giving {
		if g := &m.Giving[i]; g.Ino == w.On2 {
			out = append(out, s.revoke(m, g)) // its own revoke must finish first
		}
	}
	for _, r := range s.ranks {
		l := &Link{At: r.Daemon, What: fmt.Sprintf("has not granted %s of ino %s", w.Bits, w.On2)}
		for i := range r.Waits {
			if x := &r.Waits[i]; x.Kind == "ask" && x.Ino == w.On2 && x.Client != m.Client {
				l.On = append(l.On, s.owners(r, x, nil)...)
			}
		}
		if len(l.On) > 0 {
			out = append(out, l)
		}
	}
	return out
}

// clientOwner describes a client that must release caps. If its mount is local, the chain continues
// with what the mount waits for.
func (s *snapshot) clientOwner(on *mds.On) *Link {
	l := &Link{At: fmt.Sprintf("client %s (pid %d)", on.Host, on.PID), What: mustGive(on.Text), SinceMs: on.SinceMs, DeadlineMs: on.DeadlineMs}
	if !s.isLocal(on.Host) {
		return l
	}
	for _, m := range s.mounts {
		if m.Client != on.Client {
			continue
		}
		if m.err != nil {
			l.On = s.processState(m.pid)
			return l
		}
		for i := range m.Giving {
			if m.Giving[i].Ino == on.Ino {
				l.On = append(l.On, s.revoke(m, &m.Giving[i]))
			}
		}
		return l
	}
	if on.PID != 0 {
		l.On = s.stopped(int(on.PID))
	}
	return l
}

// mustGive turns the rank's "X to give back Y" into what X must do.
func mustGive(text string) string {
	if _, what, ok := strings.Cut(text, " to give back "); ok {
		return "must give back " + what
	}
	return "is waited for: " + text
}

// revoke describes a cap revoke in progress on a local mount.
func (s *snapshot) revoke(m *mountState, g *client.Giving) *Link {
	l := &Link{At: "mount " + m.Point, What: fmt.Sprintf("gives up %s of ino %s and waits for %s", g.Caps, g.Ino, g.On), SinceMs: g.SinceMs}
	l.On = s.objectsOf(m.Objects, g.Ino)
	return l
}
