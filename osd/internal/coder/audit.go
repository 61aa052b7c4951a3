package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/wire"
)

// Shards are in no log, so a holder that restarts on an older disk does not know what it lacks. The
// primary therefore audits each process of a holder once (EC10). It first asks for the holder's newest
// shards (witnesses.go). If one is missing, or the holder's store was salvaged, it asks for all. It also
// asks for all if its own block maps may be the older side (rewind.go).

const (
	// probesAtOnce limits the requests of one round. A holder serves the primaries of many PGs.
	probesAtOnce    = 16
	maxAuditPauseNs = 60 * second
)

// standing is what a primary knows about the shards on a holder.
type standing uint8

const (
	unsampled standing = iota // the PG's report is incomplete
	silent                    // it has not answered for the sample, so its shards count as missing
	lacking                   // its shards count as missing until each has been asked for
	unchecked                 // the PG was rewound, and its report is incomplete until each has been asked for
	audited                   // the damage list has those that are missing
)

// auditee is one process of a holder.
type auditee struct {
	holder   wire.Member
	instance wire.Instance
	standing standing
	salvaged bool // and it has not been told yet that this PG is whole again
	pause    backoff
}

// audit is the state of a PG's audits.
type audit struct {
	auditees     []*auditee // at most one for each OSD
	sample, full auditRound
	rewind       clustermap.Rewind // the last one before these audits began
}

// auditRound is one walk over the PG, for the holders that were due when it began.
type auditRound struct {
	subjects []*subject // empty between rounds
	walk     walk
	queue    []probe
	x        *exchange // asks for the front of the queue
}

// subject is a holder in one round.
type subject struct {
	*auditee
	witnesses witnesses
	sampled   bool // the witnesses are in the queue
	missed    bool // it lacks a shard
	failed    bool // an answer did not come, or did not fit into the damage list
}

// probe is the question whether a holder has a shard.
type probe struct {
	name    string
	shard   blockmap.Shard
	bytes   uint64
	subject *subject
	series  *series // for which the shard is a witness, or nil
}

func (p probe) confirmedBy(r *wire.ShardReply) bool {
	return r.Status == wire.ShardOK && r.CRC == p.shard.CRC
}

func (c *Coder) isCurrent(a *auditee) bool { return c.env.Map.OSDs[a.holder.ID].Instance == a.instance }

// auditeeOf returns the record of the present process of a holder that is up.
func (c *Coder) auditeeOf(holder wire.Member) *auditee {
	all := &c.audit.auditees
	if i := slices.IndexFunc(*all, func(a *auditee) bool { return a.holder == holder && c.isCurrent(a) }); i >= 0 {
		return (*all)[i]
	}
	a := &auditee{holder: holder, instance: c.env.Map.OSDs[holder.ID].Instance}
	if c.rewound() {
		a.standing = unchecked
	}
	*all = append(slices.DeleteFunc(*all, func(old *auditee) bool { return old.holder.ID == holder.ID }), a)
	return a
}

// auditees lists the holders that are up and have shards of the PG.
func (c *Coder) auditees() (list []*auditee) {
	for _, g := range c.tally.groups {
		for _, s := range g.shards {
			if !c.env.Map.IsUp(s.Holder) {
				continue
			}
			if a := c.auditeeOf(s.Holder); !slices.Contains(list, a) {
				list = append(list, a)
			}
		}
	}
	return list
}

// counted reports whether the census has ended, and all holders that are up have been sampled or checked.
func (c *Coder) counted() bool {
	unknown := func(a *auditee) bool { return a.standing == unsampled || a.standing == unchecked }
	return !c.census.listing && !slices.ContainsFunc(c.auditees(), unknown)
}

// doubted reports whether the shards on a holder that is up count as missing in the PG's report.
// Reads and rebuilds still use them.
func (c *Coder) doubted(id wire.OSDID) bool {
	s := c.auditeeOf(c.member(id)).standing
	return s == silent || s == lacking
}

// auditTick begins the rounds that are due.
func (c *Coder) auditTick() {
	if c.census.listing {
		return
	}
	holders := c.auditees()
	for _, id := range c.wanted {
		if holder := c.member(id); c.env.Map.IsUp(holder) && !slices.Contains(holders, c.auditeeOf(holder)) {
			c.auditeeOf(holder).standing = audited // it has no shards yet
		}
	}
	c.beginRound(&c.audit.sample, holders, unsampled, silent)
	c.beginRound(&c.audit.full, holders, lacking, unchecked)
	c.endRewind()
	for _, a := range holders {
		if a.salvaged && a.standing == audited && !c.hasDamageOn(a.holder) {
			a.salvaged = false // if the message is lost, the next primary asks for all shards again
			c.env.Out.Send(a.holder.ID, &wire.ShardsAudited{PG: c.Set.PG, Holder: a.instance})
		}
	}
}

func (c *Coder) hasDamageOn(holder wire.Member) bool {
	return slices.ContainsFunc(c.damage, func(d *damage) bool {
		return slices.ContainsFunc(d.blocks.Shards, func(s blockmap.Shard) bool {
			return s.Holder == holder && slices.Contains(d.ids, s.ID)
		})
	})
}

func (c *Coder) beginRound(r *auditRound, holders []*auditee, due ...standing) {
	if len(r.subjects) > 0 {
		return
	}
	for _, a := range holders {
		if slices.Contains(due, a.standing) && c.env.Now >= a.pause.until {
			r.subjects = append(r.subjects, &subject{auditee: a})
		}
	}
	if len(r.subjects) > 0 {
		r.walk.restart()
	}
}

// continueRound takes the next step, unless the round waits for the disk or for answers.
func (c *Coder) continueRound(r *auditRound) {
	if len(r.subjects) == 0 || r.x != nil && !r.x.closed {
		return
	}
	full := r == &c.audit.full
	for _, s := range r.subjects {
		s.failed = s.failed || !c.isCurrent(s.auditee) || !c.env.Map.IsUp(s.holder)
		if !r.walk.listing && !s.sampled {
			s.sampled = true
			r.queue = append(r.queue, s.witnesses.probes()...)
		}
	}
	r.queue = slices.DeleteFunc(r.queue, func(p probe) bool { return p.subject.failed })
	rebuildsLag := len(c.damage) > maxDamaged/2 && c.dueDamage() != nil && c.mayLog()
	switch {
	case full && rebuildsLag:
	case len(r.queue) > 0:
		c.sendProbes(r)
	case r.walk.listing && slices.ContainsFunc(r.subjects, func(s *subject) bool { return !s.failed }):
		c.advance(&r.walk, func(name string, s objectState) bool {
			c.auditObject(r, name, s.blocks, full)
			return false
		})
	default:
		for _, s := range r.subjects {
			c.conclude(s, full)
		}
		r.subjects = nil
	}
}

func (c *Coder) auditObject(r *auditRound, name string, m *blockmap.Map, full bool) {
	if m == nil {
		return
	}
	for _, shard := range m.Shards {
		i := slices.IndexFunc(r.subjects, func(s *subject) bool { return s.holder == shard.Holder })
		if i < 0 || c.inPresentSeries(shard.ID) && !c.rewound() {
			continue
		}
		p := probe{name: name, shard: shard, bytes: m.ShardBytes(), subject: r.subjects[i]}
		if full {
			r.queue = append(r.queue, p)
		} else {
			p.subject.witnesses.offer(p)
		}
	}
}

// sendProbes leaves them in the queue until they are answered, since a new interval ends the exchange.
func (c *Coder) sendProbes(r *auditRound) {
	x, probes := c.newExchange(), r.queue[:min(len(r.queue), probesAtOnce)]
	r.x = x
	for _, p := range probes {
		c.askShard(x, p.name, p.shard, 0, p.bytes, wire.ShardForStat)
	}
	x.poll = func() {
		if x.awaitsReply() && x.age() < taskPatienceNs {
			return
		}
		x.close()
		for i, k := range x.calls {
			c.takeProbe(probes[i], k.reply)
		}
		r.queue = r.queue[len(probes):]
		c.seekTurn()
		c.Shared.Serve()
	}
}

func (c *Coder) takeProbe(p probe, reply *wire.ShardReply) {
	s := p.subject
	if reply == nil {
		s.failed = true
		return
	}
	s.salvaged = s.salvaged || reply.Salvaged
	switch {
	case p.confirmedBy(reply):
		if p.series != nil {
			p.series.seen = true
		}
	case c.noteDamage(p.name, p.shard.ID, wholeShard(), true):
		s.missed = true
		s.failed = s.failed || c.damageOf(p.name) == nil
	}
}

func (c *Coder) conclude(s *subject, full bool) {
	switch {
	case !full && (s.missed || s.salvaged):
		s.standing, s.pause = lacking, backoff{}
	case s.failed && full:
		s.standing = lacking
		s.pause.fail(c.env.Now, maxAuditPauseNs)
	case s.failed:
		s.standing = silent
		s.pause.fail(c.env.Now, maxAuditPauseNs)
	case s.witnesses.allSeen(): // otherwise some were deleted meanwhile, and the next round chooses others
		s.standing = audited
	}
}
