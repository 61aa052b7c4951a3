package mds

import "github.com/capstan-fs/capstan/mds/internal/request"

// throttleOwners names what a held request waits for; nil for other requests.
func (r *Rank) throttleOwners(q *request.Request) []On {
	switch q.Reason {
	case request.WaitBacklog:
		on := r.onJournal(r.log.End() - min(r.log.End(), r.requests.MaxBacklog()))
		on.Text += "; updates are throttled"
		return []On{on}
	case request.WaitUntrimmed:
		return []On{{Kind: "object", Text: "the OSDs: " + q.Reason}}
	case request.WaitCompleted:
		return []On{{Kind: "request", Client: q.Session.Instance.String(), Host: q.Session.Mount(), Tid: uint64(q.Session.Done.Oldest()), Text: q.Reason}}
	case request.WaitRoom:
		return []On{{Kind: "rank", Rank: int32(r.cfg.Rank), Text: "room: " + r.requests.CacheFullText()}}
	}
	return nil
}

// Throttling says why the rank holds requests back, one sentence for each cause. Short waits are
// normal under load and are left out.
func (r *Rank) Throttling() []string { return r.requests.Throttling() }
