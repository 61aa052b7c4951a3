package dashboard

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/top"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/cluster/why"
	"github.com/capstan-fs/capstan/internal/base/eventlog"
	"github.com/capstan-fs/capstan/mds"
)

// state is all that a page shows, but for the chosen inode. Times are Unix milliseconds. What it
// refers to is replaced and never changed, so a copy needs no lock.
type state struct {
	Now      int64                   `json:"now"`
	Status   section[*health.Status] `json:"status"`
	Health   section[*health.Report] `json:"health"`
	Top      section[*top.Frame]     `json:"top"`
	Subtrees section[[]rankTiles]    `json:"subtrees"`
	Waits    section[*waits]         `json:"waits"`

	Storage section[*storage]         `json:"storage"`
	Events  section[*eventlog.Answer] `json:"events"`
	Users   section[[]user]           `json:"users"`

	Schedules section[*schedules]   `json:"schedules"`
	Mirrors   section[[]mds.Mirror] `json:"mirrors"`
	Shares    section[*shareList]   `json:"shares"`

	Traffic  []trafficPoint  `json:"traffic"`
	Capacity []capacityPoint `json:"capacity"`
}

// section is the latest answer to one question. It keeps its value when later attempts fail.
type section[T any] struct {
	Value T      `json:"value"`
	At    int64  `json:"at"`              // of Value; 0: there is none
	Error string `json:"error,omitempty"` // of the latest attempt
}

func (s *section[T]) set(now int64, value T, err error) {
	if err != nil {
		s.Error = err.Error()
	} else {
		*s = section[T]{Value: value, At: now}
	}
}

type trafficPoint struct {
	At      int64   `json:"at"`
	Seconds float64 `json:"seconds"`
	Ops     float64 `json:"ops"`
	Read    float64 `json:"read"`
	Write   float64 `json:"write"`
}

type capacityPoint struct {
	At    int64  `json:"at"`
	Used  uint64 `json:"used"`
	Total uint64 `json:"total"`
}

// Lengths of the histories.
const (
	maxTrafficPoints  = 450 // a quarter of an hour, or more with many clients
	maxCapacityPoints = 400 // since the start
)

func addTraffic(list []trafficPoint, p trafficPoint) []trafficPoint {
	return append(slices.Clip(list[max(0, len(list)+1-maxTrafficPoints):]), p)
}

// addCapacity keeps the whole history. When it is full, the point with the closest neighbours goes.
func addCapacity(list []capacityPoint, p capacityPoint) []capacityPoint {
	list = append(slices.Clip(list), p)
	if len(list) <= maxCapacityPoints {
		return list
	}
	gap := func(i int) int64 { return list[i+1].At - list[i-1].At }
	closest := 1
	for i := 2; i < len(list)-1; i++ {
		if gap(i) < gap(closest) {
			closest = i
		}
	}
	return slices.Delete(list, closest, closest+1)
}

// capacityOf sums up the raw space of the OSDs that are in.
func capacityOf(osds []health.OSDStatus, now int64) capacityPoint {
	p := capacityPoint{At: now}
	for _, o := range osds {
		if o.In {
			p.Used, p.Total = p.Used+o.Used, p.Total+o.Total
		}
	}
	return p
}

// waits are the longest chains of `capstan why`.
type waits struct {
	Chains []*why.Link `json:"chains"`
	More   bool        `json:"more"`
	Notes  []string    `json:"notes"`

	Unavailable     []*why.Link `json:"unavailable"`
	MoreUnavailable int         `json:"more_unavailable"`
}

// Shorter waits are normal. The limits lie within those of the ranks' LongWaits, so that a chain
// finds its requests there.
const (
	minWaitMs = 250
	maxChains = 10
)

func longestWaits(all *why.Chains) *waits {
	chains := slices.DeleteFunc(all.Chains, func(l *why.Link) bool { return waitedMs(l) < minWaitMs })
	slices.SortStableFunc(chains, func(a, b *why.Link) int { return cmp.Compare(waitedMs(b), waitedMs(a)) })
	shown := min(len(all.Unavailable), maxChains)
	return &waits{Chains: chains[:min(len(chains), maxChains)], More: len(chains) > maxChains, Notes: all.Notes,
		Unavailable: all.Unavailable[:shown], MoreUnavailable: len(all.Unavailable) - shown}
}

// waitedMs is the first duration along a chain. That of a process is the one of its request.
func waitedMs(l *why.Link) int64 {
	if l.SinceMs == 0 && len(l.On) > 0 {
		return waitedMs(l.On[0])
	}
	return l.SinceMs
}
