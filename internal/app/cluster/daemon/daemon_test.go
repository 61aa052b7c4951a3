package daemon

import (
	"os"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/errtest"
)

func TestPortInUseIsExplained(t *testing.T) {
	err := explainStartError("osd.0", "127.0.0.1:6800", "osd_listen", &os.SyscallError{Syscall: "bind", Err: syscall.EADDRINUSE})
	errtest.Contains(t, err, "osd.0", "127.0.0.1:6800", "in use by another process", "osd_listen")
}
