package node

import "testing"

func TestDefaultOSDSize(t *testing.T) {
	const gib = 1 << 30
	for name, tc := range map[string]struct {
		fileSystem
		want uint64
	}{
		"own disk":                {fileSystem{total: 1000 * gib, free: 10 * gib}, 900 * gib},
		"huge disk":               {fileSystem{total: 100 << 40}, 64 << 40},
		"kubelet's disk":          {fileSystem{total: 1000 * gib, free: 750 * gib, sharers: 1}, 300 * gib},
		"three on kubelet's disk": {fileSystem{total: 1000 * gib, free: 750 * gib, sharers: 3}, 100 * gib},
		"kubelet's disk is full":  {fileSystem{total: 1000 * gib, free: 100 * gib, sharers: 1}, 64 << 20},
	} {
		if got := tc.osdSize(); got != tc.want {
			t.Errorf("%s: %d bytes, want %d", name, got, tc.want)
		}
	}
}

func TestOSDsOnKubeletsDiskAreCounted(t *testing.T) {
	dir := t.TempDir()
	s := &server{state: &state{dir: dir, Disks: []*disk{{}, {Path: dir + "/not/made/yet"}, {Path: "/proc/self"}}}}
	if got := s.disksOn(dir); got != 2 {
		t.Errorf("%d OSDs are on the file system of %s, want 2", got, dir)
	}
}
