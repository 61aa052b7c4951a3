// Package rig runs a cluster, mounts and gateways as real processes, for tests and the benchmark.
package rig

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/s3/registry"
)

// Cluster is one of `capstan dev up`.
type Cluster struct {
	Dir, Conf string
	program   string
	mounts    []string
}

// Start starts a cluster in dir with that build of capstan. Stop must follow, also after an error.
func Start(program, dir string, flags ...string) (*Cluster, error) {
	c := &Cluster{Dir: dir, Conf: filepath.Join(dir, "cluster", "capstan.conf"), program: program}
	_, err := c.Dev("up", flags...)
	return c, err
}

// Stop unmounts, and stops the daemons.
func (c *Cluster) Stop() (err error) {
	for len(c.mounts) > 0 {
		err = errors.Join(err, c.Unmount(c.mounts[0]))
	}
	_, downErr := c.Dev("down")
	return errors.Join(err, downErr)
}

// Command prepares a verb of capstan for this cluster.
func (c *Cluster) Command(args ...string) *exec.Cmd {
	cmd := exec.Command(c.program, args...)
	cmd.Env = append(os.Environ(), "CAPSTAN_CONF="+c.Conf, "XDG_STATE_HOME="+c.Dir)
	return cmd
}

// Capstan runs a verb and returns its standard output.
func (c *Cluster) Capstan(args ...string) (string, error) {
	var stderr strings.Builder
	cmd := c.Command(args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("capstan %s: %w: %s", strings.Join(args, " "), err, &stderr)
	}
	return string(out), nil
}

// Dev runs a verb of `capstan dev`.
func (c *Cluster) Dev(verb string, args ...string) (string, error) {
	return c.Capstan(append([]string{"dev", verb, "--dir", filepath.Dir(c.Conf)}, args...)...)
}

// Mount starts a new mount.
func (c *Cluster) Mount(flags ...string) (string, error) {
	point, err := os.MkdirTemp(c.Dir, "mnt")
	if err == nil {
		_, err = c.Capstan(append([]string{"mount", point}, flags...)...)
	}
	if err == nil {
		c.mounts = append(c.mounts, point)
	}
	return point, err
}

// Unmount ends one.
func (c *Cluster) Unmount(point string) error {
	c.mounts = slices.DeleteFunc(c.mounts, func(other string) bool { return other == point })
	_, err := c.Capstan("umount", point)
	return err
}

// Key creates an access key for a user whose primary group has the same number.
func (c *Cluster) Key(uid int, otherGroups ...int) (key registry.Key, _ error) {
	groups := fmt.Sprint(uid)
	for _, gid := range otherGroups {
		groups += fmt.Sprint(",", gid)
	}
	out, err := c.Capstan("s3", "key", "create", "--json", "--user", fmt.Sprint(uid), "--groups", groups)
	if err != nil {
		return key, err
	}
	return key, json.Unmarshal([]byte(out), &key)
}

// Process is a server that ends at the latest with this program.
type Process struct {
	URL string
	cmd *exec.Cmd
}

// Run starts a server that will answer at url.
func Run(cmd *exec.Cmd, url string) (*Process, error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return &Process{URL: url, cmd: cmd}, cmd.Start()
}

// Gateway runs `capstan s3 serve` on a free port, and returns when it serves.
func (c *Cluster) Gateway(flags ...string) (*Process, error) {
	ready, theirs, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd := c.Command(append([]string{"s3", "serve", "--listen", "127.0.0.1:0", "--log-level", "warn"}, flags...)...)
	cmd.Env, cmd.ExtraFiles, cmd.Stderr = append(cmd.Env, "CAPSTAN_READY_FD=3"), []*os.File{theirs}, os.Stderr
	p, err := Run(cmd, "")
	if err := errors.Join(err, theirs.Close()); err != nil {
		return nil, errors.Join(err, ready.Close())
	}
	line, err := bufio.NewReader(ready).ReadString('\n')
	url, serves := strings.CutPrefix(strings.TrimSpace(line), "ready ")
	if !serves {
		return nil, errors.Join(fmt.Errorf("the gateway did not start: %s", line), err, ready.Close(), cmd.Wait())
	}
	p.URL = url
	return p, ready.Close()
}

// Stop sends a signal and waits for the end. Dying of that signal is no error.
func (p *Process) Stop(signal syscall.Signal) error {
	if p.cmd.ProcessState != nil {
		return nil
	}
	if err := p.cmd.Process.Signal(signal); err != nil {
		return err
	}
	err := p.cmd.Wait()
	if status, ok := p.cmd.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() && status.Signal() == signal {
		return nil
	}
	return err
}

// FreeAddress returns an address of 127.0.0.1 on which nobody listens now.
func FreeAddress() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	return l.Addr().String(), l.Close()
}
