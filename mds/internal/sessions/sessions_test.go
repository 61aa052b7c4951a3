package sessions

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

func TestCompletedSetBlamesTheClientOnlyIfItCouldAcknowledge(t *testing.T) {
	for _, unfinished := range []bool{false, true} {
		var c Completed
		for tid := range wire.Tid(maxCompleted + 1) {
			c.Add(record.Completed{Tid: tid, Ino: 9}, func() bool { return unfinished })
		}
		if c.Overfull() == unfinished {
			t.Errorf("unfinished %v: overfull %v", unfinished, c.Overfull())
		}
		c.Acknowledge(wire.ReadTid)
		c.Acknowledge(maxCompleted)
		if ino, found := c.Find(maxCompleted); !found || ino != 9 || cap(c.list) > minShare {
			t.Errorf("found %v, %d members in %d slots", found, c.Len(), cap(c.list))
		}
	}
}

// client holds one cap and logs what is done to it.
type client struct {
	writer, renews                   bool
	answersAt, lagUntil, pgDownUntil int64
	now, since, lastRenew            int64
	evicted                          bool
	log                              []string
}

func (c *client) note(what string) { c.log = append(c.log, fmt.Sprint(what, "@", c.now)) }
func (c *client) Pending(_ int, since int64) bool {
	return since == c.since && (c.answersAt == 0 || c.now < c.answersAt)
}
func (c *client) Redate(_ int, since int64)      { c.since = since }
func (c *client) Repeat(int)                     { c.note("repeat") }
func (c *client) JournalLagged(since int64) bool { return since < c.lagUntil }
func (c *client) PGInactive(wire.PGID) bool      { return c.now <= c.pgDownUntil }

func (c *client) Holder(int) Holder {
	if c.renews && !c.evicted {
		c.lastRenew = c.now
	}
	return Holder{Known: true, Open: c.renews && !c.evicted, Evicted: c.evicted, LastRenew: c.lastRenew, NeedsFence: c.writer && !c.evicted}
}

func (c *client) Evict(int) {
	c.note("evict")
	c.evicted = true
}

func (c *client) Seize(int) bool {
	c.note("seize")
	return true
}

func TestEveryRevokeEnds(t *testing.T) {
	for want, c := range map[string]*client{
		"repeat@50":                                {answersAt: 99, writer: true},
		"repeat@50 seize@200":                      {lagUntil: 1},
		"repeat@50 evict@100 seize@200":            {writer: true},
		"repeat@50 evict@100 seize@300":            {renews: true},
		"repeat@50 repeat@150 evict@200 seize@400": {renews: true, lagUntil: 1},
		"repeat@50 evict@550 seize@750":            {renews: true, pgDownUntil: 500},
	} {
		r := NewRevokes(c, 100, 200)
		r.Add(Sent, 1, 0)
		if c.pgDownUntil > 0 {
			r.Block(1, wire.PGID{}, 50)
		}
		for c.now = r.Deadline(); c.now != 0; {
			next := r.Tick(c.now)
			c.now = timer.Earliest(next, r.Deadline())
		}
		if got := strings.Join(c.log, " "); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestRecallIsThrottled(t *testing.T) {
	var r Recaller
	var fast, deaf Recall
	total, sent, warned := 0, 0, 0
	for range 10 {
		for range r.Ask(&fast, 1e6, 1).Expected {
			fast.Released()
			total++
		}
	}
	for now := int64(1); now < 100e9; now += 50e6 {
		if v := r.Ask(&deaf, 10, now); v.Warn {
			warned++
		} else if v.Send {
			sent++
		}
	}
	if total != sessionLimit || sent < 20 || sent > 40 || warned != 1 {
		t.Errorf("%d caps at once; %d recalls and %d warnings for a deaf client", total, sent, warned)
	}
}
