// Package pace keeps a client within the rate limits of its key, its volume and its users.
//
// Work is charged when it is done, which never waits. A call waits for earlier charges at its entry,
// where it uses no caps and holds no locks. Write-back never waits. While the monitors are away, the
// last shares hold.
package pace

import (
	"context"
	"fmt"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/rate"
	"github.com/capstan-fs/capstan/wire"
)

// Resource is what a limit counts.
type Resource uint8

// Resources.
const (
	Bytes Resource = iota
	Ops
	resources
)

func (r Resource) String() string { return [resources]string{"bytes", "metadata operations"}[r] }

// recheck is how soon a waiting call notices a new share, a revoke or a handover.
const recheck = 20 * time.Millisecond

// Monitors know the limits and grant the shares.
type Monitors interface {
	RateLimits() *wire.RateLimits
	Call(context.Context, wire.Message) (wire.Message, error)
}

// Pacer is safe for concurrent use. Only Charge may be called within an operation.
type Pacer struct {
	Env      *op.Env
	Monitors Monitors // nil: there are no limits
	Key      *wire.Identity
	Revoking func() bool // a revoke may be waiting for the kernel's pages

	limited [resources]atomic.Bool

	mu       sync.Mutex
	accounts []*account // of the key and the volume

	limits       *wire.RateLimits          // as of the last tick
	limitedUsers map[uint32]wire.RateLimit // among those
	users        map[uint32]*account       // those of them that have called lately
}

// idleUser is how long a client keeps its share for a user who makes no call.
const idleUser = 10 * time.Second

// account is the client's part in the limits of one subject.
type account struct {
	subject  wire.RateSubject
	meters   [resources]*meter // nil: no limit
	reportAt int64
	usedAt   int64 // of a user's
	asking   bool
}

type meter struct {
	rate.Bucket
	limit uint64 // 0: it was removed
}

// SetRoot selects the limits by the directory that the client has mounted.
func (p *Pacer) SetRoot(root string) { p.Join(wire.RateSubjects(p.Key, path.Join("/", root))...) }

// Join puts the client under the limits of further subjects.
func (p *Pacer) Join(subjects ...wire.RateSubject) {
	p.mu.Lock()
	for _, s := range subjects {
		if !slices.ContainsFunc(p.accounts, func(a *account) bool { return a.subject == s }) {
			p.accounts = append(p.accounts, &account{subject: s})
		}
	}
	p.mu.Unlock()
	p.Tick()
}

// Tick adopts changed limits and sends the reports that are due.
func (p *Pacer) Tick() {
	if p.Monitors == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now, limits := p.Env.Now(), p.Monitors.RateLimits()
	if limits != p.limits {
		p.limits, p.limitedUsers = limits, limitsOfUsers(limits)
	}
	for _, a := range p.accounts {
		p.update(now, a)
	}
	for uid, a := range p.users {
		p.update(now, a)
		if now-a.usedAt > int64(idleUser) && !a.owes(now) {
			delete(p.users, uid)
		}
	}
	for r := range resources {
		ofMount := slices.ContainsFunc(p.accounts, func(a *account) bool { return a.meters[r] != nil })
		p.limited[r].Store(ofMount || len(p.limitedUsers) > 0)
	}
}

func limitsOfUsers(limits *wire.RateLimits) map[uint32]wire.RateLimit {
	byUser := map[uint32]wire.RateLimit{}
	for _, limit := range limits.All() {
		if uid, isUser := limit.Subject.User(); isUser {
			byUser[uid] = limit
		}
	}
	return byUser
}

func (p *Pacer) update(now int64, a *account) {
	limit, ok := p.limits.Get(a.subject)
	a.setLimit(now, Bytes, limit.Bytes)
	a.setLimit(now, Ops, limit.Ops)
	if ok && !a.asking && now >= a.reportAt {
		a.asking, a.reportAt = true, now+rate.ReportEvery*9/10 // a tick may be early
		go p.ask(a, &wire.RateReport{Subject: a.subject, Bytes: a.demand(now, Bytes), Ops: a.demand(now, Ops)})
	}
}

// accountsOf returns those that a user's call counts in. It needs mu.
func (p *Pacer) accountsOf(uid uint32) []*account {
	limit, limited := p.limitedUsers[uid]
	if !limited {
		return p.accounts
	}
	now, a := p.Env.Now(), p.users[uid]
	if a == nil {
		if p.users == nil {
			p.users = map[uint32]*account{}
		}
		a = &account{subject: limit.Subject}
		p.users[uid] = a
		p.update(now, a)
	}
	a.usedAt = now
	return append(slices.Clip(p.accounts), a)
}

func (a *account) owes(now int64) bool {
	return slices.ContainsFunc(a.meters[:], func(m *meter) bool { return m != nil && m.Delay(now, m.Mark()) > 0 })
}

// UserOf returns the user whose limit a caller is under. k may be nil.
func UserOf(k *op.Caller) uint32 {
	if k == nil {
		return 0
	}
	return k.UID
}

func (a *account) setLimit(now int64, r Resource, limit uint64) {
	switch m := a.meters[r]; {
	case m != nil:
		m.limit = limit
		if limit == 0 {
			a.meters[r] = nil
		}
	case limit != 0:
		a.meters[r] = &meter{limit: limit}
		a.meters[r].SetShare(now, rate.FirstShare(float64(limit)))
	}
}

func (a *account) demand(now int64, r Resource) wire.RateDemand {
	if a.meters[r] == nil {
		return wire.RateDemand{}
	}
	d := a.meters[r].Report(now)
	return wire.RateDemand{Share: wire.MilliRateOf(d.Share), Used: wire.MilliRateOf(d.Used), Limited: d.Limited}
}

func (p *Pacer) ask(a *account, report *wire.RateReport) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(3*rate.ReportEvery))
	defer cancel()
	reply, err := p.Monitors.Call(ctx, report)
	grant, ok := reply.(*wire.RateGrant)
	if !ok {
		p.Env.Log.Debug().Err(err).Str("limit", string(a.subject)).Msg("no answer from the monitors: keeping the share")
		grant = &wire.RateGrant{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	a.asking = false
	for r, share := range [resources]wire.MilliRate{Bytes: grant.Bytes, Ops: grant.Ops} {
		if m := a.meters[r]; m != nil && share != 0 {
			m.SetShare(p.Env.Now(), share.PerSecond())
		}
	}
}

// Limits reports whether r has a limit for a user.
func (p *Pacer) Limits(uid uint32, r Resource) bool {
	if !p.limited[r].Load() {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.accountsOf(uid), func(a *account) bool { return a.meters[r] != nil })
}

// Charge records work that was done for a user. p may be nil.
func (p *Pacer) Charge(uid uint32, r Resource, n int) {
	if p == nil || !p.limited[r].Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.accountsOf(uid) {
		if m := a.meters[r]; m != nil {
			m.Charge(p.Env.Now(), uint64(n))
		}
	}
}

// Admit waits until earlier work is paid for. It fails only if the caller is killed or the client ends.
func (p *Pacer) Admit(k *op.Caller, r Resource) error { return p.admit(k, r, false) }

// AdmitIO is Admit for bytes. A call for which the kernel has locked pages gives way to a revoke of
// any file, since the kernel queues the pages of other files behind it.
func (p *Pacer) AdmitIO(k *op.Caller, locksPages bool) error { return p.admit(k, Bytes, locksPages) }

func (p *Pacer) admit(k *op.Caller, r Resource, locksPages bool) (err error) {
	if !p.limited[r].Load() {
		return nil
	}
	for _, d := range p.debts(UserOf(k), r) {
		o := p.Env.Begin(k)
		o.Blocked(op.Reason{Kind: op.ForRate, Limit: &d}, func() { err = p.await(o, d, locksPages) })
		o.End()
		if err != nil {
			break
		}
	}
	return err
}

// debt is what a call waits for under one limit.
type debt struct {
	subject  wire.RateSubject
	resource Resource
	limit    uint64
	meter    *meter
	mark     rate.Mark
}

func (d *debt) String() string {
	return fmt.Sprintf("the rate limit of %s: %d %v a second", d.subject, d.limit, d.resource)
}

func (p *Pacer) debts(uid uint32, r Resource) (debts []debt) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.accountsOf(uid) {
		if m := a.meters[r]; m != nil && m.Delay(p.Env.Now(), m.Mark()) > 0 {
			debts = append(debts, debt{a.subject, r, m.limit, m, m.Mark()})
		}
	}
	return debts
}

func (p *Pacer) await(o *op.Op, d debt, locksPages bool) error {
	for {
		delay := p.delay(d)
		inTheWay := locksPages && p.Revoking() || d.resource == Ops && p.Env.SlowExpiries.Load() > 0
		if delay == 0 || p.leaving() || inTheWay {
			return nil
		}
		over := make(chan struct{})
		time.AfterFunc(min(delay, recheck), func() { close(over) })
		if err := o.Sleep(over); err != nil {
			return err
		}
	}
}

func (p *Pacer) delay(d debt) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if d.meter.limit == 0 {
		return 0
	}
	return time.Duration(d.meter.Delay(p.Env.Now(), d.mark))
}

func (p *Pacer) leaving() bool {
	defer p.Env.Begin(nil).End()
	return p.Env.Leaving
}
