package faults

import (
	"encoding/json"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/osd"
)

// lateBy lets the monitors drop the late OSDs from their PGs, and then lets the holders of shards ask the
// remaining members about garbage several times.
const lateBy = 55 * time.Second

// powerOffAndRewind returns all disks of the victim to the beginning of the round, during a power cut of all.
func (c *campaign) powerOffAndRewind(r *round) (powerOn func()) {
	return c.injector().PowerOffAndDamage(func() func() {
		return func() {
			for _, d := range r.victim.WeakDisks() {
				d.Rewind(d.Written())
			}
		}
	}, c.Servers...)
}

// tryOlderImage demands a warning of the OSDs that have replicas. The monitor is just behind.
func (c *campaign) tryOlderImage() {
	r := c.begin()
	c.t.Logf("round %d on %s: %s", c.rounds, r.victim.Name, olderImage)
	c.powerOffAndRewind(r)()
	c.client.Mount()
	c.client.Must("cd want && for f in large* round*; do diff -r $f ../mnt/$f || exit; done") // a read would repair shards
	warnings := c.FollowAdvice()
	warnings = append(warnings, c.wantProtected(r.victim)...) // an OSD reports with a delay
	for i, o := range r.victim.OSDs() {
		if i == 0 || !c.pool.OtherClass {
			c.wantNamed(warnings, olderImage, o, `acknowledged`)
		}
	}
}

// tryLateOSDs keeps the first OSD of each other server from starting. The older disks then have the only
// running copy of some PGs, while the OSDs that run have newer shards of them.
func (c *campaign) tryLateOSDs() {
	r := c.begin()
	c.t.Logf("round %d on %s: %s", c.rounds, r.victim.Name, lateOSDs)
	powerOn := c.powerOffAndRewind(r)
	var late []string
	var locks []*os.File
	for _, s := range c.Servers {
		if s != r.victim {
			lock, err := datadir.Lock(s.OSDs()[0].Dir)
			must(c.t, err)
			late, locks = append(late, s.OSDs()[0].Name), append(locks, lock)
		}
	}
	powerOn()
	c.AwaitStatus("the late OSDs are marked down", func(s health.Status) bool {
		return len(s.OSDs) > 0 && !slices.ContainsFunc(s.OSDs, func(o health.OSDStatus) bool { return o.Up == slices.Contains(late, o.Name) })
	})
	time.Sleep(lateBy)
	for _, lock := range locks {
		must(c.t, lock.Close())
	}
	c.AwaitStatus("the late OSDs", func(s health.Status) bool {
		return !slices.ContainsFunc(s.OSDs, func(o health.OSDStatus) bool { return !o.Up && slices.Contains(late, o.Name) })
	})
	c.FollowAdvice()
	c.client.Mount()
	c.wantProtected(r.victim)
}

// wantProtected tests what health means by ok: the files are whole without a server other than the victim,
// and a scrub finds nothing left to repair. It returns the warnings that it has acted on.
func (c *campaign) wantProtected(victim *site.Server) (acted []health.Warning) {
	other := c.injector().Other(victim)
	site.AwaitSuccess(c.t, c.Admin, "capstan server ok-to-stop "+other.Name)
	other.Stop(syscall.SIGTERM)
	c.wantFiles()
	other.Start()
	acted = c.FollowAdvice()

	var scrubs []struct {
		PG string
		osd.ScrubSum
	}
	site.AwaitSuccess(c.t, c.Admin, "capstan pg deep-scrub all --json >scrubs.json")
	must(c.t, json.Unmarshal([]byte(c.Admin.Must("cat scrubs.json")), &scrubs))
	for _, s := range scrubs {
		if s.Bad+s.Differ+s.Unsure > 0 {
			c.t.Errorf("health has said ok, and a scrub of pg %s finds %+v", s.PG, s.ScrubSum)
		}
	}
	return acted
}
