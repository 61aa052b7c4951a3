package fuse

import (
	"bytes"
	"os"
	"sync"
)

// stacksVisible is false without CAP_SYS_ADMIN, and on kernels without CONFIG_STACKTRACE.
var stacksVisible = sync.OnceValue(func() bool {
	_, err := os.ReadFile("/proc/self/stack")
	return err == nil
})

// checksPermission reports whether a thread waits for a GETATTR only to check a permission (N7). In doubt
// it reports false. The system call cannot tell for a stat, which also checks the directories of its path.
func checksPermission(thread uint32) bool {
	call := currentCall(thread)
	if isCall(call, walks) {
		return true
	}
	// Until the thread sleeps, some kernels show the stack of its previous request.
	if call == nil || !stacksVisible() {
		return false
	}
	stack := make([]byte, 1024)
	n, err := stackFiles.read(thread, stack)
	return err == nil && bytes.Contains(stack[:n], []byte(" fuse_permission+"))
}
