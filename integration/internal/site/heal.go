package site

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// clearCommand finds the command that ends a warning of past damage. N and X stand for the subject.
var clearCommand = regexp.MustCompile("`capstan daemon \\S+ (clear-[a-z-]+)`")

// Heal does what health asks for after damage to a disk, and nothing else, until the cluster is healthy.
// It returns the warnings that it has acted on.
func (c *Cluster) Heal() (acted []health.Warning) {
	c.t.Helper()
	scrubbed := false
	testkit.Await(c.t, "the end of the damage", func() error {
		out, _ := c.Admin.Run("capstan health --json 2>status.log") // it fails with any warning
		var report struct{ Warnings []health.Warning }
		if err := json.Unmarshal([]byte(out), &report); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		waits := false
		for _, w := range report.Warnings {
			if w.Code == "OSD_DOWN" && strings.Contains(w.What, "keep this store until") && strings.Contains(w.Do, "it can be replaced") && c.replaceStore(w) {
				acted = append(acted, w)
			}
			waits = waits || !clearCommand.MatchString(w.Do) && !slices.Contains([]string{"SLOW_OPS", "STANDBYS_TOO_FEW"}, w.Code)
		}
		if waits {
			return fmt.Errorf("health says %s", out)
		}
		if !scrubbed {
			err := Shell(c.Admin, "capstan pg deep-scrub all")
			scrubbed = err == nil
			return fmt.Errorf("health is to be read again after a scrub (%v)", err)
		}
		for _, w := range report.Warnings {
			if m := clearCommand.FindStringSubmatch(w.Do); m != nil {
				acted = append(acted, w)
				c.Admin.Must("capstan daemon " + w.Subject + " " + m[1])
			}
		}
		return nil
	})
	return acted
}

// replaceStore gives up the store that a warning names, unless a new one has taken its place.
func (c *Cluster) replaceStore(w health.Warning) (replaced bool) {
	for _, s := range c.Servers {
		for _, o := range s.OSDs() {
			if !strings.Contains(w.What, o.Dir+"/store:") || Shell(s.Node, "capstan osd fsck "+o.Dir+" 2>&1 | grep -q 'bad-\\(file\\|page\\)'") != nil {
				continue
			}
			if o.Device != "" {
				AwaitSuccess(c.t, s.Node, "capstan osd wipe --yes "+o.Device)
			}
			s.Must("rm -r " + o.Dir + "/store")
			return true
		}
	}
	return false
}
