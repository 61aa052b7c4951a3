package scratch

import (
	"testing"
	"time"
)

func TestMonthsMatterOnlyBetweenADayAndThatManyMonths(t *testing.T) {
	for unusedFor, want := range map[time.Duration]bool{time.Hour: false, 2 * day: true, 90 * day: true, 94 * day: false} {
		if got := keptByMonths(unusedFor, 3*time.Minute); got != want {
			t.Errorf("unused for %v: %v", unusedFor, got)
		}
	}
}

func TestMountpointsInPatterns(t *testing.T) {
	for _, c := range []struct{ pattern, tree, want string }{
		{"/mnt/a/scratch/*/envs", "/scratch", "/mnt/a"},
		{"- /mnt/a/scratch", "scratch/", "/mnt/a"},
		{"/lustre/*/envs", "/scratch", "/lustre"},
		{"/lustre/home", "/", "/lustre"},
		{"/scratch/ann/scratch/x", "/scratch", ""},
		{"/ann/envs", "/scratch", ""},
		{"/ann/envs", "/", ""},
		{"ann/scratch/x", "/scratch", ""},
	} {
		if got := mountpointIn(c.pattern, c.tree, []string{"/", "/scratch", "/lustre"}); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
