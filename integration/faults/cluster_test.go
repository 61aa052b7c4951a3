package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
)

const dirFlag = " --dir $PWD/var/lib/capstan"

// Parts of the command lines of a host's processes.
const (
	anyProcess    = ""
	serverProcess = "capstan server "
	monProcess    = "capstan mon "
	osdProcess    = "capstan osd "
	mdsProcess    = "capstan mds "
	mountProcess  = "capstan mount "
)

// cluster is set up as in the install guide.
type cluster struct {
	t       *testing.T
	lan     *harness.LAN
	admin   *harness.Node // runs commands, and suffers no fault
	servers []*server
	clients []*client
	ranks   int
}

type host struct {
	*harness.Node
	t *testing.T
}

type server struct {
	host
	disk *disk // nil: its files are in the test's directory
}

type client struct {
	host
	*agent
	flags string // of its mount
}

type options struct {
	disks    bool // that can fill up and lose power
	ranks    int
	mount    string // flags
	settings string // lines for the servers' configuration
	limit    time.Duration
}

func newCluster(t *testing.T, o options) *cluster {
	harness.Need(t, "nft")
	c := &cluster{t: t, lan: harness.NewLAN(t), ranks: 1}
	leash.Hold(t, o.limit, nil)
	t.Cleanup(c.saveLogs)
	join := ""
	for i := range 3 {
		s := &server{host: host{c.lan.Add(fmt.Sprint("node", i+1)), t}}
		if c.servers = append(c.servers, s); o.disks {
			s.disk = newDisk(s.host)
		}
		if i == 0 {
			join = "capstan join " + regexp.MustCompile(`capstan1-\S+`).FindString(s.Must("capstan init --advertise "+s.IP+dirFlag)) + dirFlag
		} else {
			s.Must(join)
		}
		s.Must(fmt.Sprintf("echo '%s' >>$CAPSTAN_CONF && sync -f $CAPSTAN_CONF", o.settings))
		s.start()
	}
	c.admin = c.lan.Add("admin")
	c.admin.Must("mkdir -p var/lib/capstan && cp " + c.servers[0].Dir + "/var/lib/capstan/capstan.conf $CAPSTAN_CONF")
	c.awaitHealthy()
	if o.ranks > 1 {
		c.ranks = o.ranks
		c.admin.Must(fmt.Sprint("capstan fs set ranks ", o.ranks))
		c.awaitHealthy()
	}
	for i := range 2 {
		cl := &client{host: host{c.lan.Add(fmt.Sprint("client", i+1)), t}, flags: o.mount}
		cl.Must(join + " --client")
		cl.mount()
		c.clients = append(c.clients, cl)
	}
	return c
}

// saveLogs copies the hosts' logs into the directory $LOGS.
func (c *cluster) saveLogs() {
	dir := os.Getenv("LOGS")
	if dir == "" {
		return
	}
	dir = filepath.Join(dir, c.t.Name())
	must(c.t, os.MkdirAll(dir, 0o755))
	save := func(h host) { must(c.t, os.WriteFile(filepath.Join(dir, h.Name), []byte(h.Log()), 0o644)) }
	for _, s := range c.servers {
		save(s.host)
	}
	for _, cl := range c.clients {
		save(cl.host)
	}
}

func (s *server) start() { s.Must("capstan server --osd-size 1GiB" + dirFlag + " &") }

// stop sends sig to the supervisor, and waits until the daemons have ended too.
func (s *server) stop(sig syscall.Signal) {
	s.signal(serverProcess, sig)
	s.awaitEnd(anyProcess)
}

func (c *client) mountpoint() string { return filepath.Join(c.Dir, "mnt") }

func (c *client) mount() {
	c.Must("capstan mount --foreground $PWD/mnt " + c.flags + " &")
	await(c.t, 50*time.Millisecond, func() error {
		_, err := c.Run("grep -q \" $PWD/mnt \" /proc/self/mounts")
		return err
	})
	c.agent = startAgent(c.t, c.mountpoint())
}

// remount leaves the client with empty caches.
func (c *client) remount() {
	c.kill()
	await(c.t, 50*time.Millisecond, func() error {
		if out, err := c.Run("capstan umount $PWD/mnt"); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	c.awaitEnd(anyProcess)
	c.mount()
}

func (h host) pids(process string) (pids []int) {
	for pid, line := range h.Processes() {
		if strings.Contains(line, process) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// signal waits for a process that matches, since a supervisor may be about to restart it.
func (h host) signal(process string, sig syscall.Signal) (pids []int) {
	h.t.Helper()
	await(h.t, 50*time.Millisecond, func() error {
		if pids = h.pids(process); pids == nil {
			return fmt.Errorf("%s has no process %q", h.Name, process)
		}
		return nil
	})
	h.send(pids, sig)
	return pids
}

func (h host) send(pids []int, sig syscall.Signal) {
	for _, pid := range pids {
		if err := syscall.Kill(pid, sig); !errors.Is(err, syscall.ESRCH) {
			must(h.t, err)
		}
	}
}

func (h host) pause(process string) (resume func()) {
	pids := h.signal(process, syscall.SIGSTOP)
	return func() { h.send(pids, syscall.SIGCONT) }
}

func (h host) awaitEnd(process string) {
	h.t.Helper()
	await(h.t, 20*time.Millisecond, func() error {
		if pids := h.pids(process); pids != nil {
			return fmt.Errorf("%s still runs %v", h.Name, pids)
		}
		return nil
	})
}

func (c *cluster) isolate(h host) (heal func()) {
	c.lan.Partition(harness.Isolation(h.Node)...)
	return c.lan.Heal
}

// awaitStatus polls `capstan status` until ok accepts it.
func (c *cluster) awaitStatus(what string, ok func(health.Status) bool) (s health.Status) {
	c.t.Helper()
	await(c.t, 300*time.Millisecond, func() error {
		out, err := c.admin.Run("capstan status --json 2>status.log")
		s = health.Status{}
		if json.Unmarshal([]byte(out), &s) != nil || !ok(s) {
			return fmt.Errorf("waiting for %s (%v):\n%s", what, err, out)
		}
		return nil
	})
	return s
}

func (c *cluster) awaitHealthy() health.Status {
	c.t.Helper()
	return c.awaitStatus("health ok", func(s health.Status) bool {
		c.releaseFlapping(s)
		// With a rank on each server there is no standby, on purpose.
		unwell := slices.ContainsFunc(s.Warnings, func(w health.Warning) bool { return w.Code != "STANDBYS_TOO_FEW" || c.ranks < 3 })
		return !unwell && len(s.Mons) == 3 && len(s.OSDs) == 3 && len(s.Ranks) == c.ranks &&
			len(s.Standbys) == 3-c.ranks && s.PGs.Filling == 0 && s.Growing == nil
	})
}

// releaseFlapping restarts an OSD that the monitors keep down for minutes because it fell silent
// too often.
func (c *cluster) releaseFlapping(status health.Status) {
	for _, s := range c.servers {
		down := func(o health.OSDStatus) bool { return !o.Up && strings.HasPrefix(o.Addr, s.IP+":") }
		if !slices.ContainsFunc(status.OSDs, down) {
			continue
		}
		if log := s.Log(); strings.LastIndex(log, "kept down for") > strings.LastIndex(log, "started") {
			s.send(s.pids(osdProcess), syscall.SIGTERM)
		}
	}
}

// roles returns the servers of the monitors' leader and of rank 0.
func (c *cluster) roles() (leader, holder *server) {
	c.t.Helper()
	c.awaitStatus("a leader and rank 0", func(status health.Status) bool {
		leader, holder = nil, nil
		for _, s := range c.servers {
			here := func(addr string) bool { return strings.HasPrefix(addr, s.IP+":") }
			if slices.ContainsFunc(status.Mons, func(m health.MonStatus) bool { return m.State == "leads" && here(m.Addr) }) {
				leader = s
			}
			if len(status.Ranks) > 0 && here(status.Ranks[0].Addr) {
				holder = s
			}
		}
		return leader != nil && holder != nil
	})
	return leader, holder
}
