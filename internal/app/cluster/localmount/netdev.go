package localmount

import (
	"bytes"
	"context"
	"fmt"
	"os"
)

// MarkNetwork tells systemd that the mount at dir needs the network, so that a shutdown unmounts it
// before the network and a local server stop. Once a file system is mounted, systemd looks for _netdev
// in the table of mount(8) instead of fstab, and mount(8) leaves that entry to its helpers.
func MarkNetwork(ctx context.Context, dir string) error {
	if !rootUnderSystemd() {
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
	_, err = runProgram(ctx, "mount", "--fake", "--internal-only", "--no-canonicalize",
		"-t", m.Type, "-o", "_netdev", "--source", m.Source, "--target", m.Point)
	return err
}
