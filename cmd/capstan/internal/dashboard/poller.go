package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/internal/base/accounts"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/top"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/cluster/why"
	"github.com/capstan-fs/capstan/internal/base/eventlog"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
)

const (
	topInterval  = 2 * time.Second
	topRows      = 8
	recentEvents = 50
	pollPause    = 5 * time.Second
	// Daemons are asked until no page has asked for so long. A browser lets a hidden page ask once
	// a minute.
	pageLimit = 90 * time.Second
	// Then only the monitors are asked, this often, for the history of the capacity.
	idlePause = time.Minute
)

// poller asks the cluster. Each question has its own loop, so a daemon that hangs delays only the
// parts of the page that need it.
type poller struct {
	env     *connect.Env
	admin   *adminc.Client
	sampler *top.Sampler
	query   top.Query

	mu       sync.Mutex
	latest   state
	sample   *top.Sample
	subtrees subtreeMap
	lastPage time.Time
	opened   chan struct{} // closed when a page asks after none has for pageLimit
}

func newPoller(env *connect.Env, admin *adminc.Client) *poller {
	return &poller{env: env, admin: admin, sampler: top.NewSampler(admin), opened: make(chan struct{}),
		query: top.Query{Tables: []top.Grouping{top.ByClient, top.ByUser, top.ByDir, top.ByJob}, Limit: topRows,
			UserName: accounts.Users().Name}}
}

func (p *poller) start(ctx context.Context) {
	go p.loop(ctx, pollPause, idlePause, p.pollHealth)
	go p.loop(ctx, pollPause, 0, p.pollSubtrees)
	go p.loop(ctx, pollPause, 0, p.pollWaits)
	go p.loop(ctx, pollPause, 0, p.pollEvents)
	go p.loop(ctx, pollPause, 0, p.pollUsers)
	go p.loop(ctx, pollPause, 0, p.pollSchedules)
	go p.loop(ctx, pollPause, 0, p.pollMirrors)
	go p.loop(ctx, pollPause, 0, p.pollShares)
	go p.loop(ctx, 0, 0, p.pollTop)
}

// loop calls poll with pauses while a page is open. Otherwise it pauses for idle, or for ever if
// that is 0.
func (p *poller) loop(ctx context.Context, pause, idle time.Duration, poll func(context.Context)) {
	for ctx.Err() == nil {
		watched, opened := p.watched()
		if watched || idle > 0 {
			poll(ctx)
		}
		var timeout <-chan time.Time
		if watched {
			timeout = time.After(pause)
		} else if idle > 0 {
			timeout = time.After(idle)
		}
		select {
		case <-timeout:
		case <-opened:
		case <-ctx.Done():
		}
	}
}

func (p *poller) watched() (yes bool, opened <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.lastPage) < pageLimit, p.opened
}

// state answers a page, and keeps the polls going.
func (p *poller) state() state {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.lastPage) >= pageLimit { // old answers must not pass for current ones
		p.latest = state{Status: p.latest.Status, Traffic: p.latest.Traffic, Capacity: p.latest.Capacity}
		p.sample, p.subtrees = nil, subtreeMap{}
		close(p.opened)
		p.opened = make(chan struct{})
	}
	p.lastPage = time.Now()
	p.latest.Now = p.lastPage.UnixMilli()
	return p.latest
}

func (p *poller) update(change func(s *state, now int64)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.latest, time.Now().UnixMilli())
}

func (p *poller) pollHealth(ctx context.Context) {
	status, err := health.FetchStatus(ctx, p.env)
	p.update(func(s *state, now int64) {
		s.Status.set(now, status, err)
		if err == nil {
			s.Capacity = addCapacity(s.Capacity, capacityOf(status.OSDs, now))
		}
	})
	if watched, _ := p.watched(); !watched {
		return
	}
	p.pollStorage(ctx, status, err)
	var report *health.Report
	if err == nil {
		report = status.Check(ctx, p.admin)
	}
	p.update(func(s *state, now int64) {
		if report != nil && s.Shares.Value != nil {
			s.Shares.Value.whole.AddTo(report)
		}
		s.Health.set(now, report, err)
	})
}

func (p *poller) pollStorage(ctx context.Context, status *health.Status, err error) {
	var in inventory
	var all *storage
	if err == nil {
		in, err = askInventory(ctx, p.env)
	}
	if err == nil {
		all = storageOf(in, status)
	}
	p.update(func(s *state, now int64) { s.Storage.set(now, all, err) })
}

func (p *poller) pollEvents(ctx context.Context) {
	answer, err := inspect.Events(ctx, p.env, eventlog.Query{Limit: recentEvents})
	p.update(func(s *state, now int64) { s.Events.set(now, &answer, err) })
}

func (p *poller) pollTop(ctx context.Context) {
	sample, err := p.sampler.Next(ctx, topInterval)
	var frame top.Frame
	if err == nil {
		frame = p.query.Run(sample)
	}
	p.update(func(s *state, now int64) {
		s.Top.set(now, &frame, err)
		if err == nil {
			s.Traffic = addTraffic(s.Traffic, trafficPoint{now, sample.Seconds, frame.Total.Ops, frame.Total.Read, frame.Total.Write})
		}
		p.sample = sample
		s.Subtrees.Value = p.subtrees.tiles(sample)
	})
	if err != nil {
		_ = top.Sleep(ctx, topInterval) // the loop sees the end of ctx
	}
}

func (p *poller) pollSubtrees(ctx context.Context) {
	answers, _, err := inspect.Subtrees(ctx, p.admin) // the map marks the ranks that are missing
	maps := p.admin.Maps()
	p.update(func(s *state, now int64) {
		p.subtrees.update(answers, maps)
		s.Subtrees.set(now, nil, err)
		s.Subtrees.Value = p.subtrees.tiles(p.sample)
	})
}

func (p *poller) pollWaits(ctx context.Context) {
	all, err := why.Explain(ctx, p.admin, "", (inspect.Paths{}).InodeNumber)
	var longest *waits
	if err == nil {
		longest = longestWaits(all)
	}
	p.update(func(s *state, now int64) { s.Waits.set(now, longest, err) })
}

// askLocks asks the rank that had the inode at the latest poll.
func (p *poller) askLocks(ctx context.Context, name string) (json.RawMessage, error) {
	p.mu.Lock()
	ranks := p.subtrees.owners()
	p.mu.Unlock()
	if len(ranks) == 0 {
		return nil, errors.New("no rank has answered yet")
	}
	return inspect.AskOwner(ctx, p.admin, ranks, "locks", name)
}
