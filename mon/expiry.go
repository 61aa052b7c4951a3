package mon

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

const (
	markEvery = 60 * second

	// maxExpired is the number of blocklist entries that one change removes.
	maxExpired = 4096
)

// ExpireFences removes the blocklist entries of instances that may still run, and raises the fence
// floor over them (rule M6). Such an instance either has seen its entry, and has stopped for good, or
// has no map from the floor on, and so stays fenced. Without instances it only begins an epoch.
type ExpireFences struct {
	_msgpack  struct{}   `msgpack:",as_array"`
	Epoch     wire.Epoch // in which every OSD that is up was known to enforce the floor
	Instances []wire.Instance
	Floor     wire.Epoch `wire:"optional,3"` // the least new floor
}

func (c *ExpireFences) String() string {
	return fmt.Sprintf("expire %d blocklist entries of fenced instances", len(c.Instances))
}

func (c *ExpireFences) apply(e *edit) error {
	if e.old.OSD.Epoch != c.Epoch {
		return refuse(ESTALE, "the OSD map is at epoch %d", e.old.OSD.Epoch)
	}
	m := e.osdMap()
	for _, i := range c.Instances {
		if entry, ok := e.old.OSD.Blocklist[i]; ok {
			m.FenceFloor = max(m.FenceFloor, entry.Since, c.Floor)
			m.RemoveBlocked(i)
		}
	}
	return nil
}

// epochClock tells how old an epoch is at least, since maps carry no time.
type epochClock struct{ marks []epochMark }

type epochMark struct {
	at    int64
	epoch wire.Epoch
}

// note records the present epoch now and then, and forgets what is too old to matter.
func (c *epochClock) note(now int64, epoch wire.Epoch, longest int64) {
	if n := len(c.marks); n == 0 || c.marks[n-1].epoch != epoch && now-c.marks[n-1].at >= min(markEvery, longest) {
		c.marks = append(c.marks, epochMark{now, epoch})
	}
	for len(c.marks) > 1 && now-c.marks[1].at >= longest {
		c.marks = c.marks[1:]
	}
}

// asOf returns an epoch that existed at the given time, or 0.
func (c *epochClock) asOf(at int64) wire.Epoch {
	later, _ := slices.BinarySearchFunc(c.marks, at, func(m epochMark, at int64) int {
		if m.at <= at {
			return -1
		}
		return 1
	})
	if later == 0 {
		return 0
	}
	return c.marks[later-1].epoch
}

// FenceAges finds the blocklist entries that are old enough to go. Every monitor keeps one from its start
// on, so that an election does not make them young again. The zero value knows nothing yet.
type FenceAges struct {
	clock         epochClock
	clean, fenced wire.Epoch // no entry of that kind is left from these epochs or earlier
	next          int64      // when to look again, after a look that found some
	round         fenceRound
}

// fenceRound is the fences that expire next. Their floor is an epoch that begins well after them,
// because a mount of 0.2.0 sends the OSDs a rank's barrier in place of its map's epoch. Another rank
// may still give it barriers after it was fenced, until it has submitted its dirty data.
type fenceRound struct {
	upTo  wire.Epoch // of the entries
	floor wire.Epoch // 0: there is no round
	since int64      // the floor's epoch began

	checked wire.Epoch // entries were left in it
}

// settleParts: a fence joins a round after this part of FenceExpiry, by default an hour.
const settleParts = 48

// expired lists entries of one kind from the epoch upTo or earlier. It visits the blocklist only if
// upTo is beyond done, which it raises once none is left.
func expired(m *clustermap.OSDMap, clean bool, upTo wire.Epoch, done *wire.Epoch) (old []wire.Instance) {
	if upTo <= *done {
		return nil
	}
	for i, entry := range m.Blocklist {
		if entry.Clean == clean && entry.Since <= upTo {
			old = append(old, i)
		}
	}
	if len(old) == 0 {
		*done = upTo
	}
	slices.SortFunc(old, clustermap.CompareInstance)
	return old[:min(len(old), maxExpired)]
}

// SetFenceAges lets the leader go on with what its monitor has seen, by the same clock.
func (l *Leader) SetFenceAges(x *FenceAges) { l.expiry = x }

// Follow lets time pass on a monitor that does not lead. Its round is its own, and as valid as the leader's.
func (x *FenceAges) Follow(set Settings, now int64, s State) {
	if m := s.OSD; m.Epoch != 0 {
		x.observe(set, now, m)
	}
}

// observe notes the present epoch, and begins or ends a round.
func (x *FenceAges) observe(set Settings, now int64, m *clustermap.OSDMap) {
	settle := set.FenceExpiry / settleParts
	x.clock.note(now, m.Epoch, max(set.CleanExpiry, settle))
	switch r := &x.round; {
	case set.FenceExpiry == 0:
	case r.floor == 0:
		if upTo := x.clock.asOf(now - settle); len(expired(m, false, upTo, &x.fenced)) > 0 {
			*r = fenceRound{upTo: upTo, floor: m.Epoch + 1, since: now}
		}
	case m.Epoch < r.floor:
		r.since = now
	case m.FenceFloor > r.upTo && m.Epoch != r.checked: // a leader has expired some
		r.checked = m.Epoch
		if len(expired(m, false, r.upTo, &x.fenced)) == 0 {
			*r = fenceRound{}
		}
	}
}

func (l *Leader) decideExpiry() {
	m, x := l.state.OSD, l.expiry
	x.observe(l.set, l.now, m)
	if l.now < x.next {
		return
	}
	if old := expired(m, true, x.clock.asOf(l.now-l.set.CleanExpiry), &x.clean); len(old) > 0 {
		x.next = l.now + second
		l.decideOnce("expire", &Unblock{Instances: old})
	} else if l.set.FenceExpiry != 0 && l.state.finalized() {
		l.decideFenceRound()
	}
}

// decideFenceRound begins the epoch of a round's floor, or expires its entries.
func (l *Leader) decideFenceRound() {
	m, x := l.state.OSD, l.expiry
	switch r := &x.round; {
	case r.floor == 0:
	case m.Epoch < r.floor:
		x.next = l.now + second
		l.decideOnce("expire", &ExpireFences{Epoch: m.Epoch})
	case l.now-r.since >= l.set.FenceExpiry && l.mayExpireFences():
		if old := expired(m, false, r.upTo, &x.fenced); len(old) > 0 {
			x.next = l.now + second
			l.decideOnce("expire", &ExpireFences{Epoch: m.Epoch, Instances: old, Floor: r.floor})
		} else {
			*r = fenceRound{}
		}
	}
}

// mayExpireFences reports whether everybody can do without the entries. The OSDs must enforce the
// floor. A rank that is not active may have yet to find a fenced session in its journal.
func (l *Leader) mayExpireFences() bool {
	if l.set.FenceExpiry == 0 || !l.osdsUpgraded() {
		return false
	}
	for r, in := range l.state.FS.Ranks {
		if in.Created && l.state.FS.Wanted(r) && in.State != clustermap.RankActive {
			return false
		}
	}
	return true
}
