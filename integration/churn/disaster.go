package churn

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
)

// disaster destroys two of the three disks. The metadata has a replica on the third. Encoded objects
// have too few shards left, and some PGs of thinPool have no replica.
func (d *director) disaster() {
	samples := d.makeSamples()
	for _, c := range d.cluster.Clients {
		c.Settle()
		c.Unmount()
		c.Must("rm -rf cache") // it would hide the damage from one mount
	}
	d.destroyDisks()
	for _, c := range d.cluster.Clients {
		c.Mount()
	}
	d.destroyed = true
	named := d.listedAsDamaged()
	for _, wk := range d.crew.workers {
		t := wk.newTurn("survey", pick(d.rng, d.cluster.Clients...))
		d.must(t.surveyHome(named))
	}
	d.logf("working on the damaged files")
	d.workOnDamage()
	d.logf("restoring the samples, and accepting the rest")
	d.restoreSamples(samples, named)
	d.acceptDamage()
}

// acceptDamage ends the repair guide.
func (d *director) acceptDamage() {
	d.cluster.Admin.Must("capstan damage accept --all >accepted.log")
	if left := d.damage(); len(left) > 0 {
		d.must(d.judge(finding{rule: damageEnds, text: fmt.Sprintf("damage ls still has %+v", left)}))
	}
	d.cluster.AwaitStatus("health without lost data", func(s health.Status) bool {
		return !hasWarning(s, "SHARDS_LOST") && !hasWarning(s, "DATA_LOST") && !hasWarning(s, "OBJECT_DAMAGED")
	})
}

// lostPG matches a warning of health. Its groups are the arguments of `capstan pg give-up`.
var lostPG = regexp.MustCompile(`pg (\S+) is lost: its last member was osd\.(\d+) with store ([-0-9a-f]+)`)

// destroyDisks follows the repair guide: it starts the OSDs on empty disks, and gives up lost PGs.
func (d *director) destroyDisks() {
	victims := slices.Clone(d.cluster.Servers)
	shuffle(d.rng, victims)
	victims = victims[:2]
	for _, s := range victims {
		s.Signal(site.AnyProcess, syscall.SIGKILL)
	}
	for _, s := range victims {
		s.AwaitEnd(site.AnyProcess)
		s.Must("rm -r var/lib/capstan/osd.*/*")
		s.Start()
	}
	d.cluster.AwaitStatus("all PGs to serve again", func(s health.Status) bool {
		for _, w := range s.Warnings {
			if pg := lostPG.FindStringSubmatch(w.What); pg != nil {
				if err := site.Shell(d.cluster.Admin, "capstan pg give-up "+strings.Join(pg[1:], " ")); err != nil {
					d.logf("will try again: %v", err)
				}
			}
		}
		down := slices.ContainsFunc(s.OSDs, func(o health.OSDStatus) bool { return !o.Up })
		return !down && s.PGs.Clean == s.PGs.Total && hasWarning(s, "SHARDS_LOST") && !hasWarning(s, "PG_CLOSED") && activeRanks(s) == ranks
	})
}

func activeRanks(s health.Status) (n int) {
	for _, r := range s.Ranks {
		if r.State == "active" {
			n++
		}
	}
	return n
}

// damage returns the lines of `capstan damage ls`.
func (d *director) damage() (list []walk.Hurt) {
	output := d.cluster.Admin.Must("capstan damage ls --json 2>damage.log")
	if err := json.Unmarshal([]byte(output), &list); err != nil {
		d.t.Fatalf("damage ls printed %q: %v", output, err)
	}
	return list
}

func (d *director) listedAsDamaged() (paths []string) {
	for _, h := range d.damage() {
		paths = append(paths, h.Path)
	}
	return paths
}

// surveyHome reads the home and its snapshots.
func (t *turn) surveyHome(named []string) error {
	for _, s := range t.home.snapshots {
		if _, err := t.survey(s.dir, s.tree, named, inSnapshot); err != nil {
			return err
		}
	}
	got, err := t.survey(t.home.dir(), t.home.tree, named, 0)
	if err != nil {
		return err
	}
	return t.home.adopt(got)
}

// survey wants each file right, or unreadable and named under one of its links.
func (t *turn) survey(dir string, want filetree.Tree, named []string, facts fact) (filetree.Tree, error) {
	got, err := t.read(t.abs(dir))
	if err != nil {
		return nil, err
	}
	got, damaged := withoutDamage(got, want)
	template := finding{rule: rightOrEIO, facts: facts | inLostPool.when(t.home.thin), where: dir}
	findings := differences(withoutQuotas(got), withoutQuotas(want), template)
	isNamed := func(name string) bool { return slices.Contains(named, path.Join("/", dir, name)) }
	for _, name := range damaged {
		t.operations.add("read-damaged")
		if !slices.ContainsFunc(got.Names(name), isNamed) {
			text := fmt.Sprintf("damage ls does not name %s among %d paths", name, len(named))
			findings = append(findings, finding{rule: damageIsNamed, facts: facts, where: dir, text: text})
		}
	}
	return got, t.report(findings...)
}

// damagedRank matches a line in which a rank says why it stops.
var damagedRank = regexp.MustCompile(`.*"message":"rank damaged".*`)

// workOnDamage runs more operations. They may fail with EIO, but the ranks must go on.
func (d *director) workOnDamage() {
	ended := make(chan error, 1)
	go func() { ended <- d.operateOnDamage() }()
	status := d.cluster.AwaitStatus("the operations on damaged files", func(s health.Status) bool {
		return len(ended) > 0 || hasWarning(s, "RANK_DAMAGED")
	})
	if !hasWarning(status, "RANK_DAMAGED") {
		d.must(<-ended)
		d.checkEvictions()
		return
	}
	lines := damagedRank.FindAllString(d.serverLogs(), -1)
	d.must(d.judge(finding{rule: damageIsLocal, text: strings.Join(lines, "\n")}))
}

func (d *director) operateOnDamage() error {
	const rounds = 12
	onData := slices.DeleteFunc(slices.Clone(fileOperations), func(op operation) bool {
		return !slices.Contains([]string{"write", "update", "truncate", "punch", "remove"}, op.name)
	})
	for range rounds {
		for _, wk := range d.crew.workers {
			if _, err := wk.operate(pick(wk.rng, onData...)); err != nil {
				return err
			}
		}
	}
	time.Sleep(time.Second) // ranks truncate and purge in the background
	var err error
	for _, wk := range d.crew.workers {
		err = errors.Join(err, check(wk.newTurn("last check", wk.soundMount())))
	}
	return err
}
