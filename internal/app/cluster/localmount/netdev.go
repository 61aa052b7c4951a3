package localmount

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"time"
)

// MarkNetwork tells systemd that the mount at dir needs the network, so that a shutdown unmounts it
// before the network and a local server stop. Once a file system is mounted, systemd looks for _netdev
// in the table of mount(8) instead of fstab, and mount(8) leaves that entry to its helpers.
func MarkNetwork(ctx context.Context, dir string) error {
	if _, err := os.Stat("/run/systemd/system"); err != nil || os.Geteuid() != 0 {
		return nil
	}
	m, err := At(dir)
	if err != nil || m == nil {
		return err
	}
	table, _ := os.ReadFile("/run/mount/utab") // it may not exist yet
	if bytes.Contains(table, fmt.Appendf(nil, "SRC=%s TARGET=%s ROOT=/ OPTS=_netdev", m.Source, m.Point)) {
		return nil
	}
	program, err := exec.LookPath("mount")
	if err != nil {
		program = "/bin/mount" // a helper may get no PATH
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, program, "--fake", "--internal-only", "--no-canonicalize",
		"-t", m.Type, "-o", "_netdev", "--source", m.Source, "--target", m.Point).CombinedOutput()
	if err != nil {
		return fmt.Errorf("mount --fake: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}
