package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/integration/wrongclock"
)

// LAN is a private network of simulated hosts. Each host has network and UTS namespaces of its
// own, and so has the bridge between them. They share the test's file systems and process ids.
type LAN struct {
	t      testing.TB
	dir    string
	bridge *Node
	hosts  []*Node
}

// Node is a host on a LAN.
type Node struct {
	Name string
	IP   string
	Dir  string // for its files; the working directory of its commands

	lan    *LAN
	holder int    // the process that keeps its namespaces alive
	port   string // its interface on the bridge
}

// NewLAN makes an empty network, which ends with the test.
func NewLAN(t testing.TB) *LAN {
	t.Helper()
	NeedMount(t)
	Need(t, "ip")
	Need(t, "nsenter")
	probe := exec.Command(Need(t, "unshare"), "--net", "--uts", "sh", "-c", "ip link add type bridge && ip link add type veth")
	if out, err := probe.CombinedOutput(); err != nil {
		Missing(t, "network namespaces with bridge and veth", fmt.Sprintf("%v: %s", err, out))
	}
	l := &LAN{t: t, dir: leash.Dir(t, "lan")}
	l.check(os.Symlink(Binary(t), filepath.Join(l.dir, "capstan")))
	leash.Hold(t, 8*time.Minute, l.logs)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.logs())
		}
	})
	l.bridge = l.isolate("bridge", "bridge")
	l.bridge.Must("ip link add br0 up type bridge")
	return l
}

func (l *LAN) check(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *LAN) isolate(name, port string) *Node {
	h := &Node{Name: name, Dir: filepath.Join(l.dir, port), lan: l, port: port}
	l.check(os.MkdirAll(filepath.Join(h.Dir, "mnt"), 0o755))
	h.SetClock(0)
	holder := exec.Command("cat") // ends with its input, also if the test is killed
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS}
	input, err := holder.StdinPipe()
	l.check(err)
	l.check(holder.Start())
	h.holder = holder.Process.Pid
	l.t.Cleanup(func() {
		h.killAll()
		l.check(errors.Join(input.Close(), holder.Wait()))
	})
	return h
}

// Add connects a new host, with an empty directory mnt. The first has 10.0.0.1, the next 10.0.0.2.
func (l *LAN) Add(name string) *Node {
	l.t.Helper()
	n := strconv.Itoa(len(l.hosts) + 1)
	h := l.isolate(name, "host"+n)
	h.IP, l.hosts = "10.0.0."+n, append(l.hosts, h)
	l.bridge.Must(fmt.Sprintf("ip link add %s up master br0 type veth peer name eth0 netns %d", h.port, h.holder))
	h.Must(fmt.Sprintf("hostname %s && ip link set lo up && ip addr add %s/24 dev eth0 && ip link set eth0 up", name, h.IP))
	return h
}

func (l *LAN) logs() (text string) {
	for _, h := range l.hosts {
		log := h.Log()
		text += fmt.Sprintf("==> %s (%s)\n%s\n", h.Name, h.IP, log[max(0, len(log)-5000):])
	}
	return text
}

// Run runs a shell command on the host, with capstan in its PATH. If the command ends in "&", its
// output goes to Log, and Run returns its process id.
func (h *Node) Run(command string) (string, error) {
	if strings.HasSuffix(command, "&") {
		command = "{ " + command + " } >>log 2>&1; echo -n $!"
	}
	cmd := exec.Command("nsenter", "--target", strconv.Itoa(h.holder), "--net", "--uts", "bash", "-c", command)
	// Linux divides the processors among sessions, and every daemon has its own. In the test's session,
	// all mounts and commands together would get the share of one daemon.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Dir = h.Dir
	cmd.Env = append(os.Environ(), "PATH="+h.lan.dir+":"+os.Getenv("PATH"), "CAPSTAN_CONF="+h.Dir+"/var/lib/capstan/capstan.conf",
		wrongclock.Env+"="+h.clockFile())
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// Must is Run for a command that has to succeed.
func (h *Node) Must(command string) string {
	h.lan.t.Helper()
	out, err := h.Run(command)
	if err != nil {
		h.lan.t.Fatalf("%s# %s: %v\n%s", h.Name, command, err, out)
	}
	return out
}

// Log is what the host's background commands have printed.
func (h *Node) Log() string {
	b, err := os.ReadFile(filepath.Join(h.Dir, "log"))
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// Unplug makes the network drop the host's packets. Nobody is told.
func (h *Node) Unplug() { h.lan.bridge.Must("ip link set " + h.port + " nomaster") }

// Plug undoes Unplug. After SwitchOff, the caller starts the host's programs again.
func (h *Node) Plug() { h.lan.bridge.Must("ip link set " + h.port + " master br0") }

// CableCommands returns Unplug and Plug as shell commands, which any host can run.
func (h *Node) CableCommands() (unplug, plug string) {
	set := fmt.Sprintf("nsenter --target %d --net ip link set %s ", h.lan.bridge.holder, h.port)
	return set + "nomaster", set + "master br0"
}

// SwitchOff unplugs the host and kills its processes, so its peers see silence and no reset.
// Unlike in a power failure, what it wrote without fsync survives.
func (h *Node) SwitchOff() {
	h.Unplug()
	h.killAll()
}

// Processes returns the command lines of the host's processes, by process id.
func (h *Node) Processes() map[int]string {
	namespace := func(pid int) (string, error) { return os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid)) }
	own, err := namespace(h.holder)
	h.lan.check(err)
	entries, err := os.ReadDir("/proc")
	h.lan.check(err)
	found := map[int]string{}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == h.holder {
			continue
		}
		if ns, err := namespace(pid); err != nil || ns != own {
			continue
		}
		if args, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); err == nil {
			found[pid] = strings.ReplaceAll(string(args), "\x00", " ")
		}
	}
	return found
}

func (h *Node) killAll() {
	leash.Unmount(filepath.Join(h.Dir, "mnt"))
	for left := h.Processes(); len(left) > 0; left = h.Processes() {
		for pid := range left {
			if err := syscall.Kill(pid, syscall.SIGKILL); !errors.Is(err, syscall.ESRCH) {
				h.lan.check(err)
			}
		}
		time.Sleep(20 * time.Millisecond)
	}
}
