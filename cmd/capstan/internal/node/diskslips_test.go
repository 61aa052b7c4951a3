package node

import (
	"os"
	"testing"
)

func TestAMissingDirectoryThatLooksLikeASlipGetsNoOSD(t *testing.T) {
	srv := t.TempDir()
	for _, name := range []string{"/disk1", "/osda"} {
		if err := os.Mkdir(srv+name, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	s := &state{}
	s.Disks = []*disk{{Path: srv + "/osda"}}
	for path, isSlip := range map[string]bool{
		"/dsik1": true, "/dsik1/osd": true, "/disk*": true, "/disk1,/srv/disk2": true,
		"/disk1": false, "/disk1/osd": false, "/disk2": false, "/osdb": false,
	} {
		if err := s.checkNewPath(srv + path); (err != nil) != isSlip {
			t.Errorf("%s: %v", path, err)
		}
	}
}
