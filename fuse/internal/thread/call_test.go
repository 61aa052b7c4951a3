package thread

import (
	"fmt"
	"testing"

	"golang.org/x/sys/unix"
)

func TestIsWalk(t *testing.T) {
	const args = "0xffffff9c 0x55d0 0x80241 0x1b6 0x0 0x0"
	for _, c := range []struct {
		line string
		want bool
	}{
		{fmt.Sprintf("%d %s 0x7ffc7d066b38 0x7fbec9e9e2ad\n", unix.SYS_OPENAT, args), true},
		{fmt.Sprintf("%d %s 0x7ffc7d066b38 0x7fbec9e9e2ad\n", unix.SYS_STATX, args), false},
		{fmt.Sprintf("%d %s 0xffd066b8 0xf7f00549\n", unix.SYS_OPENAT, args), false}, // of 32 bits: another call has this number
		{"running\n", false},
		{"-1 0x7ffc7d066b38 0x7fbec9e9e2ad\n", false},
		{"0 0x0 0x0 0x0 0x0 0x0 0x0 0x0 0x0\n", false}, // a thread of the kernel
		{"", false},
	} {
		if got := isCall([]byte(c.line), walks); got != c.want {
			t.Errorf("%q: %v, want %v", c.line, got, c.want)
		}
	}
}
