package churn

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// holdBudget limits a run to about one long fault, besides its absence.
const holdBudget = 10 * time.Second

// inject runs one fault and its repair, and waits until all workers have gone on.
func (d *director) inject(f site.Fault, mayBeLong bool) {
	injector := site.Injector{Cluster: d.cluster, Rand: d.rng, Warn: d.expect}
	injector.AwaitProgress = func() { d.crew.awaitOperations(2) }
	if strings.HasPrefix(f.Name, "sick-") {
		// The workers must go on without that server, and writes wait while a PG is below min_size.
		d.setThinMinSize(1)
		defer d.setThinMinSize(2)
	}
	victim, repair := f.Inject(injector)
	lasts := injector.Duration(mayBeLong)
	d.logf("%s (%s)", f.Name, victim)
	if repair != nil {
		d.logf("for %v", lasts)
		d.held += lasts
		time.Sleep(lasts)
		repair()
	}
	d.crew.awaitOperations(2)
	d.endHarm()
	d.crew.awaitOperations(5)
	d.checkEvictions()
}

func (d *director) setThinMinSize(replicas int) {
	if !d.t.Failed() {
		d.cluster.AwaitHealthy()
		d.cluster.Admin.Must(fmt.Sprintf("capstan pool set %s min_size %d", thinPool, replicas))
	}
}

// expect tells the workers what the next fault may do. It first syncs the mounts, so that only later
// operations can lose data.
func (d *director) expect(harm site.Harm) {
	if harm.Victim != nil {
		// A mount that dies while a rank recovers holds that rank up until its session expires.
		d.cluster.AwaitHealthy()
	}
	d.alone(func() {
		for _, c := range d.cluster.Clients {
			c.Settle()
		}
		d.harm = harm
		if harm.Victim != nil {
			d.evictions.excuse(harm.Victim.Name, harm.Victim.PIDs(site.AnyProcess))
		}
	})
	time.Sleep(2 * pace) // the fault should meet calls in progress
}

// endHarm waits until no call has an excuse for failing.
func (d *director) endHarm() {
	if d.harm == (site.Harm{}) {
		return
	}
	if d.harm.Full {
		d.awaitSpace()
	}
	d.alone(func() {
		if d.harm.Victim != nil {
			d.revive(d.harm.Victim)
		}
		d.harm = site.Harm{}
	})
}

func (d *director) revive(victim *site.Client) {
	if victim.IsDead() { // it was killed, and has no -o restart
		victim.Unmount()
		victim.Mount()
	}
	// A successor without a session reports EIO once for each directory that its predecessor knew.
	const syncDirectories = "find mnt -type d -print0 | xargs -0 sync"
	if err := site.Shell(victim.Node, syncDirectories); err != nil {
		d.logf("the first fsync of the directories on %s: %.200v", victim.Name, err)
		victim.Must(syncDirectories)
	}
	victim.Settle()
	d.must(d.judgeEvictions())
	d.evictions.endExcuse(victim.PIDs(site.AnyProcess))
}

func (d *director) awaitSpace() {
	d.cluster.AwaitHealthy()
	const probe = "dd if=/dev/zero of=mnt/probe bs=1M count=2 conv=fsync status=none && rm mnt/probe"
	for _, c := range d.cluster.Clients {
		site.AwaitSuccess(d.t, c.Node, probe)
		c.Settle() // a full cluster costs buffered writes
	}
	d.squashed.Settle()
}

// takeOver replaces the process of a mount by one of the same release. Nobody may notice.
func (d *director) takeOver(site.Injector) (victim string, repair func()) {
	d.cluster.AwaitHealthy()
	c := pick(d.rng, d.cluster.Clients...)
	// A takeover gives up, harmlessly, if the mount needs too long to write its data.
	testkit.Await(d.t, "a takeover", c.TakeOver)
	if d.watcher != nil {
		testkit.Await(d.t, "a takeover of the watcher", d.watcher.mount.TakeOver)
	}
	return c.Name, nil
}

// fillCluster writes until the OSDs refuse, and lets the workers meet that.
func (d *director) fillCluster(in site.Injector) (victim string, repair func()) {
	d.cluster.AwaitHealthy()
	c := d.cluster.Clients[0]
	c.Must("mkdir mnt/filler && setfattr -n ceph.dir.layout -v 'stripe_unit=4194304 object_size=4194304 pool=" + thinPool + "' mnt/filler")
	in.Warn(site.Harm{Full: true})
	for _, size := range []string{"4M", "64K"} {
		err := site.Shell(c.Node, fmt.Sprintf("dd if=/dev/urandom iflag=fullblock of=mnt/filler/%s bs=%[1]s oflag=sync", size))
		if err == nil || !strings.Contains(err.Error(), "No space left") {
			d.t.Fatalf("filling the cluster: %v", err)
		}
	}
	d.crew.awaitOperations(10)
	return "all servers", func() { c.Must("rm -r mnt/filler") }
}

// hasWarning reports whether health shows a code.
func hasWarning(s health.Status, code string) bool {
	return slices.ContainsFunc(s.Warnings, func(w health.Warning) bool { return w.Code == code })
}
