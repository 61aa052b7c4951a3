package mon

import (
	"math"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// Every epoch goes to every daemon and client, so the leader gathers changes of OSDs and PGs into
// batches. A batch leaves when its most urgent change is due, and takes all others along.
const (
	// A cluster of up to fewOSDs gathers only while a batch is in Raft.
	fewOSDs      = 16
	gatherPerOSD = second / 50
	maxGather    = 3 * second / 2 // OSDs propose once a second
	maxUrgent    = second / 2     // for a change that I/O waits for

	// While at least minWave PGs are being filled, finished learners join in waveParts groups. They
	// have all data and get all writes meanwhile. The limits grow with the wave, up to fullWave PGs.
	minWave         = 128
	fullWave        = 500
	waveParts       = 3
	maxHoldDegraded = 300 * second
	maxHoldMoving   = 3600 * second

	// These bound the time that a monitor needs to apply one batch.
	maxBatchOSDs = 32
	maxBatchPGs  = 2048 // an eviction counts as a PG
)

// gathered is a change that waits for the next batch.
type gathered struct {
	change Change
	request
	due      int64
	promotes bool
}

type proposer struct {
	pg  wire.PGID
	osd wire.OSDID
}

// batcher holds the changes that wait. It has at most one proposal of each OSD for each PG.
type batcher struct {
	queue      []*gathered
	proposals  map[proposer]*gathered
	promotions int
	due        int64 // of the most urgent change
	inRaft     bool
	wave       int // the most PGs that were being filled at once, since none was

	nextEviction int64 // evictions wait until then, because a batch has just taken some
}

func newBatcher() batcher {
	return batcher{proposals: map[proposer]*gathered{}, due: math.MaxInt64}
}

// add queues g. It returns the request of the earlier proposal that g replaces, if any.
func (b *batcher) add(g *gathered) (replaced request) {
	b.due = min(b.due, g.due)
	if g.promotes {
		b.promotions++
	}
	if cas, ok := g.change.(*PGCAS); ok {
		key := proposer{cas.PG, cas.From}
		if old := b.proposals[key]; old != nil {
			if old.promotes {
				b.promotions--
			}
			replaced, g.due = old.request, min(g.due, old.due)
			*old = *g
			return replaced
		}
		b.proposals[key] = g
	}
	b.queue = append(b.queue, g)
	return replaced
}

// ready reports whether a batch should leave, while so many PGs are being filled.
func (b *batcher) ready(now int64, filling int) bool {
	if b.wave = max(b.wave, filling); filling == 0 && b.wave > 0 {
		b.wave = 0
		if len(b.queue) > 0 {
			b.due = min(b.due, now)
		}
	}
	group := min(filling, (b.wave+waveParts-1)/waveParts)
	return !b.inRaft && (now >= b.due || b.wave >= minWave && b.promotions >= group)
}

// take removes the changes for one batch from the queue. If they do not all fit, the changes of
// OSDs go first, and the others follow in the next batch.
func (b *batcher) take(s State) (taken []*gathered) {
	queue, osds, pgs := b.queue, 0, 0
	b.queue, b.promotions, b.due = nil, 0, math.MaxInt64
	clear(b.proposals)
	for _, g := range queue {
		fits := pgs < maxBatchPGs
		if passOf(s, g.change) == osdPass {
			fits = osds < maxBatchOSDs
			osds++
		} else if drop, ok := g.change.(*PGDrop); ok {
			pgs += len(drop.PGs)
		} else {
			pgs++
		}
		if fits {
			taken = append(taken, g)
		} else {
			g.due = 0
			b.add(g)
		}
	}
	return taken
}

// hold is the share of a longest wait that applies to the present wave.
func (b *batcher) hold(longest int64) int64 {
	if b.wave < minWave {
		return 0
	}
	return longest / fullWave * int64(min(b.wave, fullWave))
}

func (l *Leader) gatherTime() int64 {
	return min(int64(max(len(l.state.OSD.OSDs)-fewOSDs, 0))*gatherPerOSD, maxGather)
}

// gather queues a change for the next batch.
func (l *Leader) gather(c Change, r request) {
	if r.key != "" {
		l.inFlight[r.key] = 0 // it has no proposal yet
	}
	wait, promotes := l.patience(c)
	if _, fromOSD := c.(*PGCAS); fromOSD && wait > maxGather {
		// The OSD proposes nothing else for this PG until it has an answer.
		l.answer(r, refuse(EAGAIN, "it will be part of a later epoch"))
		r.reply = nil
	}
	replaced := l.batcher.add(&gathered{change: c, request: r, due: l.now + wait, promotes: promotes})
	l.answer(replaced, refuse(EAGAIN, "a newer proposal has replaced it"))
}

// patience says how long a change may wait, and whether it turns a learner into a member.
func (l *Leader) patience(c Change) (wait int64, promotes bool) {
	m, usual := l.state.OSD, l.gatherTime()
	urgent, moving := min(usual, maxUrgent), max(usual, l.batcher.hold(maxHoldMoving))
	if m.NearFull {
		moving = usual // surplus copies take space
	}
	switch c := c.(type) {
	case *OSDBoot, *OSDPlace:
		return usual, false
	case *Block:
		if passOf(l.state, c) == clientPass { // a lone eviction does not wait
			return max(l.batcher.nextEviction-l.now, 0), false
		}
	case *PGDrop:
		if c.Surplus {
			return moving, false
		}
	case *PGCAS:
		cfg, pool := m.PGs[c.PG], m.Pools[c.PG.Pool]
		switch {
		case c.Interval < cfg.Interval: // it will be refused, and must not count as a promotion
			return moving, false
		case len(c.DropMembers) > 0 && strings.HasPrefix(c.Reason, "surplus"):
			return moving, false
		case c.concernsFormer():
		case len(c.DropMembers)+len(c.DropLearners) > 0 || len(cfg.InSync) < max(pool.MinSize, 2):
		case len(c.AddMembers) == 0:
			return usual, false
		case len(cfg.InSync) < pool.Size:
			return max(usual, l.batcher.hold(maxHoldDegraded)), true
		default:
			return moving, true
		}
	}
	return urgent, false
}

// sendBatch proposes the gathered changes if they are due.
func (l *Leader) sendBatch() {
	if !l.state.finalized() || !l.batcher.ready(l.now, len(l.pgs().filling)) {
		return
	}
	members := l.batcher.take(l.state)
	if slices.ContainsFunc(members, func(g *gathered) bool { return passOf(l.state, g.change) == clientPass }) {
		l.batcher.nextEviction = l.now + min(l.gatherTime(), maxUrgent)
	}
	if usage := l.movedUsage(); usage != nil {
		members, l.usageAt = append(members, &gathered{change: usage}), l.now
	}
	if len(members) == 0 {
		return
	}
	c := members[0].change
	if len(members) > 1 {
		batch := &Batch{}
		for _, g := range members {
			batch.Records = append(batch.Records, EncodeChange(g.change))
		}
		c = batch
	}
	l.batcher.inRaft = true
	l.submit(c, request{members: slices.Clip(members)})
}

// batchCommitted answers the requests of a batch.
func (l *Leader) batchCommitted(members []*gathered, ev Committed) {
	l.batcher.inRaft = false
	for i, g := range members {
		err := ev.Err
		if err == nil && len(members) > 1 {
			err = ev.State.batch.errs[i]
		}
		l.finish(g.request, err)
	}
}
