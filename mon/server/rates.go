package server

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

func reachesAllVolumes(key *wire.Identity) bool {
	return key == nil || key.Path == "" || key.Path == "/" || key.Path == "/volumes"
}

// servesSiteUsers is false for the key of a volume, whose tenant numbers its users as it likes.
func servesSiteUsers(key *wire.Identity) bool {
	if key == nil {
		return true
	}
	_, ofSnapshot := wire.ParseSnapRef(key.Path)
	return !ofSnapshot && !strings.HasPrefix(key.Path, "/volumes/")
}

// mayShare reports whether a limit can apply to a client with this key.
func mayShare(key *wire.Identity, s wire.RateSubject) bool {
	if _, isUser := s.User(); isUser {
		return servesSiteUsers(key)
	}
	return reachesAllVolumes(key) && strings.HasPrefix(string(s), string(wire.VolumeSubject(""))) ||
		key != nil && slices.Contains(wire.RateSubjects(key, key.Path), s)
}

// ratesFor returns the limits that can apply to a key. A tenant does not learn of the others.
func ratesFor(key *wire.Identity, all *wire.RateLimits) *wire.RateLimits {
	own := &wire.RateLimits{}
	if servesSiteUsers(key) {
		own.Entries = slices.DeleteFunc(slices.Clone(all.All()), func(l wire.RateLimit) bool { return !mayShare(key, l.Subject) })
		return own
	}
	for _, s := range wire.RateSubjects(key, key.Path) {
		if limit, ok := all.Get(s); ok {
			own.Entries = append(own.Entries, limit)
		}
	}
	return own
}

// refuseRateReport keeps a client from taking a share of another tenant's limit.
func refuseRateReport(c *msgr.Conn, f *msgr.Frame) bool {
	m, ok := f.Msg.(*wire.RateReport)
	if !ok || mayShare(c.Identity(), m.Subject) {
		return false
	}
	_ = c.Send(f.Tid, &wire.RateGrant{}) // a connection that broke asks again on its next one
	return true
}
