package lean

import (
	"testing"
	"testing/fstest"
)

func TestTheLowestQuotaLimitsTheCores(t *testing.T) {
	for _, c := range []struct {
		cgroups string
		files   map[string]string
		want    float64
	}{
		{"0::/a/b", map[string]string{"a/b/cpu.max": "max 100000", "a/cpu.max": "50000 100000"}, 0.5},
		{"0::/outside/the/container", map[string]string{"cpu.max": "200000 100000"}, 2},
		{"2:cpu,cpuacct:/a\n0::/", map[string]string{"cpu/a/cpu.cfs_quota_us": "1000", "cpu/a/cpu.cfs_period_us": "4000"}, 0.25},
		{"2:cpu:/a", map[string]string{"cpu/a/cpu.cfs_quota_us": "-1", "cpu/a/cpu.cfs_period_us": "4000"}, 8},
		{"", nil, 8},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.cgroups)}}
		for name, text := range c.files {
			root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		if got := limitCores(root, 8); got != c.want {
			t.Errorf("%q with %v: %g cores, want %g", c.cgroups, c.files, got, c.want)
		}
	}
}
