package inherited

import (
	"os/exec"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAChildInheritsNothing(t *testing.T) {
	for name, mark := range map[string]func() error{"close_range": CloseOnExec, "fallback": markEach} {
		fd, err := unix.Open("/dev/null", unix.O_RDONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		isInherited := func() bool { return exec.Command("test", "-e", "/proc/self/fd/"+strconv.Itoa(fd)).Run() == nil }
		if !isInherited() {
			t.Fatal("the descriptor is not inherited to begin with")
		}
		if err := mark(); err != nil || isInherited() {
			t.Errorf("%s: the descriptor is still inherited: %v", name, err)
		}
		if err := unix.Close(fd); err != nil {
			t.Fatal(err)
		}
	}
}
