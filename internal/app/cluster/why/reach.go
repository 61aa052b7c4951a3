package why

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const probeTimeout = 2 * time.Second

// probeAwaited connects to the daemons that this host's mounts have long waited for. A client key may
// ask them nothing, but it can find out which of them this host cannot reach.
func (s *snapshot) probeAwaited(ctx context.Context) {
	names := s.awaited()
	failures := make([]error, len(names))
	adminc.Each(names, func(i int, name string) {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		conn, err := msgr.DialCaller(ctx, s.admin.Net, s.addrs[name], s.admin.Self, nil)
		if err != nil {
			failures[i] = err
			return
		}
		conn.Close()
	})
	for i, err := range failures {
		if adminc.Unanswered(err) {
			s.silent[names[i]] = err
		}
	}
}

func (s *snapshot) awaited() []string {
	names := map[string]bool{}
	for _, m := range s.mounts {
		for _, o := range m.Objects {
			if o.SinceMs >= longOpMs {
				names[osdName(wire.OSDID(o.OSD))] = true
			}
		}
		for _, w := range m.Waits {
			if w.SinceMs >= longOpMs && asksRank(&w) {
				names[s.holder(rankOf(&w))] = true
			}
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(names)), func(name string) bool { return s.addrs[name] == "" || s.down[name] })
}

func asksRank(w *client.Waiting) bool {
	return slices.Contains([]string{"request", "caps", "range", "safe"}, w.For)
}

// holder names the daemon of a rank, or returns "".
func (s *snapshot) holder(rank int32) string {
	if s.fm == nil || s.fm.Ranks[wire.Rank(rank)].Daemon.Name == "" {
		return ""
	}
	return "mds." + strings.TrimPrefix(s.fm.Ranks[wire.Rank(rank)].Daemon.Name, "mds.")
}

// unaskedRank ends a chain at a rank that a client key may not ask.
func (s *snapshot) unaskedRank(rank int32) []*Link {
	if s.fm == nil || !serves(s.fm.Ranks[wire.Rank(rank)].State.String()) {
		return s.rankState(rank)
	}
	return s.unasked(s.holder(rank))
}

// unasked ends a chain at a daemon that a client key may not ask.
func (s *snapshot) unasked(name string) []*Link {
	if s.monErr != nil {
		return s.monitors()
	}
	if trouble := s.trouble(name); trouble != nil {
		return trouble
	}
	return []*Link{{At: s.at(name), What: "has not replied yet", Do: "`capstan why` with an admin key shows what it waits for", secondary: true}}
}
