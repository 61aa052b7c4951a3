package thread

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestOnlyPlainMounts(t *testing.T) {
	const table = `1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 0:50 / /plain rw - fuse.capstan capstan rw
3 1 0:51 / /node rw - fuse.capstan capstan rw
4 1 0:51 /v /pod rw,idmapped - fuse.capstan capstan rw
`
	for minor, want := range map[uint32]bool{50: true, 51: false, 52: false} {
		if got := onlyPlainMounts([]byte(table), unix.Mkdev(0, minor)); got != want {
			t.Errorf("device 0:%d: got %v, want %v", minor, got, want)
		}
	}
}
