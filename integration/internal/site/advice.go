package site

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/testkit"
)

var (
	// clearCommand finds the command that ends a warning of past damage. N and X stand for the subject.
	clearCommand = regexp.MustCompile("`capstan daemon \\S+ (clear-[a-z-]+)`")
	// reviveCommand finds a revival for which health has chosen the copy.
	reviveCommand = regexp.MustCompile("`(capstan pg revive all osd\\.\\d+ --yes)`")
	// olderAndNewer finds the two OSDs in the text of PG_OUTDATED.
	olderAndNewer = regexp.MustCompile(`osd\.(\d+) has forgotten acknowledged writes, which osd\.(\d+) still has`)
)

// adminPatience is how long an administrator waits for an OSD to start, before giving data up.
const adminPatience = time.Minute

// administrator does what health says, to the letter, and knows nothing else about the fault.
type administrator struct {
	*Cluster
	scrubs   bool // a deep scrub is due before warnings are cleared
	scrubbed bool
	since    map[string]time.Time // by keyOf
	acted    []health.Warning
}

// FollowAdvice does what health asks for, and nothing else, until health is ok. It returns the warnings
// that it has acted on. All servers must be running. Where health leaves a choice between two copies,
// it keeps the newer.
func (c *Cluster) FollowAdvice() (acted []health.Warning) {
	c.t.Helper()
	return (&administrator{Cluster: c}).follow()
}

// Heal is FollowAdvice with a deep scrub, so that health also names damage that no read has met.
func (c *Cluster) Heal() (acted []health.Warning) {
	c.t.Helper()
	return (&administrator{Cluster: c, scrubs: true}).follow()
}

// Warnings returns what health says now.
func (c *Cluster) Warnings() ([]health.Warning, error) {
	out, _ := c.Admin.Run("capstan health --json 2>status.log") // it fails with any warning
	var report struct{ Warnings []health.Warning }
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		return nil, fmt.Errorf("%w: %s", err, out)
	}
	return report.Warnings, nil
}

func (a *administrator) follow() []health.Warning {
	a.t.Helper()
	testkit.Await(a.t, "the end of health's advice", func() error {
		warnings, err := a.Warnings()
		if err != nil {
			return err
		}
		a.remember(warnings)
		if i := slices.IndexFunc(warnings, a.repair); i >= 0 {
			a.t.Logf("as health advises for %s: %s", warnings[i].What, warnings[i].Do)
			a.acted = append(a.acted, warnings[i])
			return fmt.Errorf("health has said %+v", warnings)
		}
		if slices.ContainsFunc(warnings, needsWaiting) {
			return fmt.Errorf("health says %+v", warnings)
		}
		return a.clear(warnings)
	})
	return a.acted
}

func needsWaiting(w health.Warning) bool {
	return !clearCommand.MatchString(w.Do) && !slices.Contains([]string{"SLOW_OPS", "STANDBYS_TOO_FEW"}, w.Code)
}

// repair acts on a warning that will not end by itself, and reports whether it has.
func (a *administrator) repair(w health.Warning) bool {
	revive, osds := reviveCommand.FindStringSubmatch(w.Do), olderAndNewer.FindStringSubmatch(w.What)
	switch {
	case w.Code == "OSD_DOWN":
		return a.replaceIfDamaged(w)
	case revive != nil && Shell(a.Admin, revive[1]) == nil: // it fails if it leaves a PG out
		return true
	case w.Code == "PG_OUTDATED" && osds != nil && strings.Contains(w.Do, "replace the disk with the unwanted copy"):
		a.ReplaceDisk("osd." + osds[1])
		return true
	case w.Code == "PG_OUTDATED" && osds != nil && strings.Contains(w.Do, "capstan pg revive"):
		return Shell(a.Admin, "capstan pg revive "+strings.TrimPrefix(w.Subject, "pg ")+" osd."+osds[2]+" --yes") == nil
	case w.Code == "PG_LOST":
		return a.reviveFromNewest(strings.TrimPrefix(w.Subject, "pg "))
	case w.Code == "PG_CLOSED":
		return Shell(a.Admin, "capstan damage repair") == nil
	case w.Code == "DATA_LOST" && a.lasts(w): // the caller's comparison of the files shows what that has cost
		return Shell(a.Admin, "capstan damage accept --all") == nil
	case w.Code == "SHARDS_LOST" && a.lasts(w):
		a.t.Fatalf("data is lost although all servers run: %s\n%s", w.What, a.Admin.Must("capstan damage ls; true"))
	}
	return false
}

// reviveFromNewest takes the copy that `pg copies` lists first, once every OSD answers.
func (a *administrator) reviveFromNewest(pg string) bool {
	var found struct {
		Copies []struct{ OSD int }
		Silent []string
	}
	out, err := a.Admin.Run("capstan pg copies --json " + pg)
	if err != nil || json.Unmarshal([]byte(out), &found) != nil || len(found.Copies) == 0 || len(found.Silent) > 0 {
		return false
	}
	return Shell(a.Admin, fmt.Sprintf("capstan pg revive all osd.%d --yes", found.Copies[0].OSD)) == nil
}

// lasts reports whether health has given a warning for so long that waiting will not end it.
func (a *administrator) lasts(w health.Warning) bool {
	return time.Since(a.since[keyOf(w)]) >= adminPatience
}

// keyOf changes with the advice, so that a decision rests on advice that has been steady.
func keyOf(w health.Warning) string { return w.Code + w.Subject + w.Do }

// remember notes since when health has given each of its present warnings.
func (a *administrator) remember(warnings []health.Warning) {
	since := map[string]time.Time{}
	for _, w := range warnings {
		since[keyOf(w)] = cmp.Or(a.since[keyOf(w)], time.Now())
	}
	a.since = since
}

// replaceIfDamaged replaces a store if health allows it, and the OSD does not start.
func (a *administrator) replaceIfDamaged(w health.Warning) bool {
	if !strings.Contains(w.Do, "it can be replaced") && !strings.Contains(w.Do, "can never start again, replace its store") {
		return false
	}
	s, o := a.FindOSD(w.Subject)
	damaged := strings.Contains(w.What, "keep this store until") && strings.Contains(w.What, o.Dir+"/store:") &&
		Shell(s.Node, "capstan osd fsck "+o.Dir+" 2>&1 | grep -q 'bad-\\(file\\|page\\)'") == nil
	if !damaged && !a.lasts(w) {
		return false
	}
	delete(a.since, keyOf(w))
	a.ReplaceDisk(w.Subject)
	return true
}

// clear ends the warnings of past damage, after the scrub that they ask for.
func (a *administrator) clear(warnings []health.Warning) error {
	asksForScrub := func(w health.Warning) bool { return strings.Contains(w.Do, "`capstan pg deep-scrub all`") }
	if !a.scrubbed && (a.scrubs || slices.ContainsFunc(warnings, asksForScrub)) {
		err := Shell(a.Admin, "capstan pg deep-scrub all")
		a.scrubbed = err == nil
		return fmt.Errorf("health is to be read again after a scrub (%v)", err)
	}
	for _, w := range warnings {
		if m := clearCommand.FindStringSubmatch(w.Do); m != nil {
			a.acted = append(a.acted, w)
			a.Admin.Must("capstan daemon " + w.Subject + " " + m[1])
		}
	}
	return nil
}
