package serial

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// mount is a mount process that has the probe.
type mount struct {
	dir, socket string
	exited      chan error
}

// startMount mounts the cluster in dir/cluster at dir/mnt.
func startMount(binary, dir string) (*mount, error) {
	m := &mount{dir: filepath.Join(dir, "mnt"), socket: filepath.Join(dir, "probe.sock"), exited: make(chan error, 1)}
	if err := errors.Join(os.MkdirAll(m.dir, 0o755), os.RemoveAll(m.socket)); err != nil {
		return nil, err
	}
	cmd := exec.Command(binary, "mount", "-f", "--log-level", "warn", "--conf", filepath.Join(dir, "cluster/capstan.conf"), m.dir)
	cmd.Env, cmd.Stderr = append(os.Environ(), "CAPSTAN_SERIAL="+m.socket), os.Stderr
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() { m.exited <- cmd.Wait() }()
	for limit := time.After(time.Minute); ; {
		if mounted, err := mountinfo.Mounted(m.dir); mounted && err == nil {
			return m, nil
		}
		select {
		case err := <-m.exited:
			return nil, fmt.Errorf("the mount ended at its start: %v", err)
		case <-limit:
			return nil, errors.Join(errors.New("the mount did not start within a minute"), cmd.Process.Kill())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (m *mount) stop() error {
	if err := unix.Unmount(m.dir, unix.MNT_DETACH); err != nil {
		return fmt.Errorf("unmount %s: %w", m.dir, err)
	}
	return <-m.exited
}

// measure returns what the mount did during work. It also writes a CPU profile, if one is named.
func (m *mount) measure(profile string, work func() error) (*report, error) {
	c, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: m.socket})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	in := bufio.NewReader(c)
	if _, err := fmt.Fprintln(c, profile); err != nil {
		return nil, err
	}
	if _, err := in.ReadString('\n'); err != nil {
		return nil, fmt.Errorf("start the probe: %w", err)
	}
	if err := errors.Join(work(), c.CloseWrite()); err != nil {
		return nil, err
	}
	r := &report{}
	if err := json.NewDecoder(in).Decode(r); err != nil {
		return nil, fmt.Errorf("read the probe's report: %w", err)
	}
	if r.Unlisted > 0 {
		return nil, fmt.Errorf("the probe had no room for %d locks and goroutines: use fewer or smaller files", r.Unlisted)
	}
	return r, nil
}
