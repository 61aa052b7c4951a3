package fsbench

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// becomeUser makes all threads an ordinary user's, unless id is 0. It saves root's id for asRoot.
func becomeUser(id int) error {
	if id == 0 {
		return nil
	}
	if err := syscall.Setgroups(nil); err != nil {
		return os.NewSyscallError("setgroups", err)
	}
	if err := syscall.Setresgid(id, id, 0); err != nil {
		return os.NewSyscallError("setresgid", err)
	}
	return os.NewSyscallError("setresuid", syscall.Setresuid(id, id, 0))
}

// asRoot runs a shell command as the user who has started the benchmark.
func (b *bench) asRoot(command string) ([]byte, error) {
	if b.user == 0 {
		return output("sh", "-c", command)
	}
	// The child gets only its effective id back, which a shell would give up.
	cmd := exec.Command("setpriv", "--reuid=0", "--regid=0", "--clear-groups", "sh", "-c", command)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{NoSetGroups: true}}
	return outputOf(cmd)
}

// calmDown ends what earlier workloads have deferred, so that the next one does not pay for it.
func (b *bench) calmDown(remount bool) error {
	if b.drainCommand != "" {
		if _, err := b.asRoot(b.drainCommand); err != nil {
			return fmt.Errorf("drain command: %w", err)
		}
	}
	if remount {
		if err := b.remount(); err != nil {
			return err
		}
	}
	return b.awaitIdle()
}

// awaitIdle waits until the control group uses under a fifth of a core. Some peers never get there.
func (b *bench) awaitIdle() error {
	const window, limit = 200 * time.Millisecond, 5 * time.Second
	if b.cpuFile == "" {
		return nil
	}
	for range limit / window {
		before, err := rig.GroupCPU(b.cpuFile)
		if err != nil {
			return err
		}
		time.Sleep(window)
		after, err := rig.GroupCPU(b.cpuFile)
		if err != nil || after-before < window/5 {
			return err
		}
	}
	return nil
}
