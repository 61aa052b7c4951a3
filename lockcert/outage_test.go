package lockcert

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
)

// modelConfig runs checks on an outageModel. Its second mount is cut off while the file cable exists.
func modelConfig(t *testing.T, f flaw, only ...string) (cfg Config, cable string) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	cable = t.TempDir() + "/cut"
	return Config{Dirs: []string{dir, dir}, Seed: nextSeed(t), Patience: longPatience, Only: only, wrong: "outage-model",
		Worker: []string{"env", cableVariable + "=" + cable, flawVariable + "=" + string(f), self, Verb},
		Cut:    "touch " + cable, Heal: fmt.Sprintf("touch %s.healed; rm -f %[1]s", cable)}, cable
}

func runToMatrix(t *testing.T, cfg Config) (*Report, string) {
	t.Helper()
	rep, err := Run(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	if err := rep.WriteMatrix(&text); err != nil {
		t.Fatal(err)
	}
	return rep, text.String()
}

func TestCorrectFencingPassesBothOutages(t *testing.T) {
	t.Parallel()
	cfg, cable := modelConfig(t, flawless, "outage*/*")
	cfg.Disturb = fmt.Sprintf("test -e %s && mkdir %[1]s.restarted", cable)
	rep, matrix := runToMatrix(t, cfg)
	var page strings.Builder
	if err := errors.Join(rep.WriteHTML(&page), os.Remove(cable+".restarted")); err != nil {
		t.Fatal(err)
	}
	for _, r := range rep.Results {
		timed := strings.HasSuffix(r.Check, "-release")
		if r.Status != Pass || timed != (r.FreedAfter > 0) || !strings.Contains(page.String(), r.Check) {
			t.Fatalf("%s is wrong, or not in the HTML page:\n%s", r.Check, matrix)
		}
	}
	if len(rep.Results) != 24 || strings.Count(matrix, "ok (after ") != 6 {
		t.Errorf("results are missing:\n%s", matrix)
	}
}

// outageFlaws has the checks that each flaw must fail.
var outageFlaws = map[flaw][]string{
	grantsWhileAway: {"outage/*-exclusion"},
	grantsOnReturn:  {"outage/*-exclusion"},
	truncatesOn:     {"outage/*-fencing"},
	reportsOnce:     {"outage/*-fencing", "outage/other-files"},
	flushesLate:     {"outage/late-writes"},
	unlinksOn:       {"outage/other-files"},
	keepsLocks:      {"outage/*-release"},
	staysFenced:     {"outage/return"},
}

func TestEveryFlawOfAnOutageIsCaught(t *testing.T) {
	t.Parallel()
	for f, checks := range outageFlaws {
		t.Run(string(f), func(t *testing.T) {
			cfg, _ := modelConfig(t, f, checks...)
			switch f {
			case keepsLocks:
				cfg.OutageLimit = 100 * time.Millisecond
			case grantsWhileAway:
				cfg.Grace = longPatience // the outage lasts until the host has answered
			}
			rep, matrix := runToMatrix(t, cfg)
			missed := func(r Result) bool { return r.Status != Fail || len(r.Trace) == 0 }
			if slices.ContainsFunc(rep.Results, missed) || !strings.Contains(matrix, "the host of mount 1 is cut off") {
				t.Errorf("each check must fail with a timeline:\n%s", matrix)
			}
		})
	}
}

func TestFencingIsSkippedWithoutANextHolder(t *testing.T) {
	cfg, _ := modelConfig(t, keepsLocks, "outage/flock-fencing")
	cfg.OutageLimit = 100 * time.Millisecond
	if _, matrix := runToMatrix(t, cfg); !strings.Contains(matrix, "was skipped: the lock was not free within 100ms") {
		t.Error(matrix)
	}
}

func TestADeadMountGetsNoSecondOutage(t *testing.T) {
	cfg, _ := modelConfig(t, neverReturns, "outage*/flock-release")
	cfg.OutageLimit = 100 * time.Millisecond
	cfg.Disturb = "false"
	if _, matrix := runToMatrix(t, cfg); !strings.Contains(matrix, "outage-failover/flock-release was skipped") {
		t.Error(matrix)
	}
}

func TestAnOutageThatCannotBeStagedHasNoVerdict(t *testing.T) {
	for want, spoil := range map[string]func(*Config){
		"need each other":        func(c *Config) { c.Heal = "" },
		"needs two mounts":       func(c *Config) { c.Dirs = c.Dirs[:1] },
		"is negative":            func(c *Config) { c.OutageLimit = -1 },
		"needs --cut and --heal": func(c *Config) { c.Cut, c.Heal = "", "" },
		"and --disturb":          func(c *Config) { c.Only = []string{"flock", "outage-failover"} },
		"must cut that host off": func(c *Config) { c.Cut = "true" },
		"exit status 3":          func(c *Config) { c.Cut += "; exit 3" },
		"exit status 4":          func(c *Config) { c.Heal += "; exit 4" },
	} {
		cfg, cable := modelConfig(t, flawless, "outage/flock-fencing")
		spoil(&cfg)
		if _, err := Run(t.Context(), cfg); !errors.Is(err, ErrSetup) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		mustBeHealed(t, cable)
	}
}

func TestAnInterruptedOutageIsHealed(t *testing.T) {
	cfg, cable := modelConfig(t, keepsLocks, "outage/flock-release")
	ctx, interrupt := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := Run(ctx, cfg)
		ended <- err
	}()
	testkit.Await(t, "the cut", func() error {
		_, err := os.Stat(cable)
		return err
	})
	interrupt()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the interruption", err)
	}
	mustBeHealed(t, cable)
}

func mustBeHealed(t *testing.T, cable string) {
	t.Helper()
	if _, err := os.Stat(cable); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the host is left cut off (%v)", err)
	}
}
