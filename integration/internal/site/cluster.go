package site

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/base/secret"
)

const dirFlag = " --dir $PWD/var/lib/capstan"

// Cluster is set up as in the install guide, so it admits only hosts that have a key.
type Cluster struct {
	LAN     *harness.LAN
	Admin   *harness.Node // runs commands, and suffers no fault
	Servers []*Server
	Clients []*Client
	Ranks   int       // at least
	Mounts  MountKind // of the guest, and of the keys of all clients

	DroppedSectors int // by the power cuts of weak disks

	t      *testing.T
	guest  *Client
	join   string // the command that gives a host its key
	secret string // of the servers; empty: they are not encrypted
}

// Options describe a cluster.
type Options struct {
	Disks    bool // that can fill up and lose power
	OSDDisks int  // each server has so many OSDs, on disks of their own; needs Disks
	Weak     bool // the disks have write caches, and can be damaged; needs Disks
	RawOSD   bool // the last of a server's OSDDisks has no file system; needs Weak
	Ranks    int
	OSDSize  string // 1GiB unless set
	Settings string // lines for the servers' configuration
	Founding string // a command for the first server, before the others join
	Limit    time.Duration

	Program string         // that the servers begin with; "capstan" unless set
	Grown   func(*Cluster) // is called after each of the first three servers has started

	Encrypted bool      // needs Disks
	Mounts    MountKind // Plain unless set
}

// New starts a healthy cluster without clients, which ends with the test.
func New(t *testing.T, o Options) *Cluster {
	harness.Need(t, "nft")
	c := &Cluster{t: t, LAN: harness.NewLAN(t), Ranks: 1, Mounts: cmp.Or(o.Mounts, Plain)}
	leash.Hold(t, o.Limit, nil)
	t.Cleanup(c.saveLogs)
	if o.Encrypted {
		c.secret = secret.New()
	}
	for range 3 {
		c.AddServer(o)
		if o.Grown != nil {
			o.Grown(c)
		}
	}
	c.Admin = c.LAN.Add("admin")
	c.Admin.Must("mkdir -p var/lib/capstan && cp " + c.Servers[0].Dir + "/var/lib/capstan/capstan.conf $CAPSTAN_CONF")
	c.AwaitHealthy()
	if o.Ranks > 1 {
		c.Ranks = o.Ranks
		c.Admin.Must(fmt.Sprint("capstan fs set ranks ", o.Ranks, " && capstan fs set ranks auto"))
		c.AwaitHealthy()
	}
	c.prepareRoot()
	return c
}

func (c *Cluster) onAdminsMount(command string) {
	c.Admin.Must("capstan mount -o _netdev --log $PWD/log $PWD/mnt && " + command + " && capstan umount $PWD/mnt")
}

// Pin pins a directory through a client, unless its key may not.
func (c *Cluster) Pin(through *Client, dir string, rank int) {
	c.t.Helper()
	command := fmt.Sprintf("setfattr -n ceph.dir.pin -v %d mnt%s/%s", rank, c.Mounts.Root(), dir)
	if c.Mounts == Plain {
		through.Must(command)
	} else {
		c.onAdminsMount(command)
	}
}

// AddServer joins and starts a server. AwaitHealthy expects three.
func (c *Cluster) AddServer(o Options) {
	node := c.LAN.Add(fmt.Sprint("node", len(c.Servers)+1))
	s := &Server{Host: Host{node, c.t}, Program: cmp.Or(o.Program, "capstan"), osdSize: cmp.Or(o.OSDSize, "1GiB")}
	c.Servers = append(c.Servers, s)
	if o.Disks {
		s.disk = newDisk(s.Host, "var", o.Weak)
	}
	flags := ""
	if c.secret != "" {
		s.SetSecrets(c.secret)
		flags = SecretFlag
	}
	for i := range o.OSDDisks {
		if o.RawOSD && i == o.OSDDisks-1 {
			d := newRawDisk(s.Host, fmt.Sprint("disk", i))
			s.osdDisks = append(s.osdDisks, d)
			flags += " --osd " + d.device
			continue
		}
		d := newDisk(s.Host, fmt.Sprint("disk", i), o.Weak)
		s.osdDisks = append(s.osdDisks, d)
		s.Must("mkdir " + d.dir + "/osd")
		flags += " --osd " + d.dir + "/osd"
	}
	if c.join == "" {
		said := s.Must(s.Program + " init --advertise " + s.IP + dirFlag + flags)
		c.join = joinCommand(said)
	} else {
		s.Must(c.join + flags)
	}
	s.Must(fmt.Sprintf("echo '%s' >>$CAPSTAN_CONF && sync -f $CAPSTAN_CONF", o.Settings))
	s.Start()
	if len(c.Servers) == 1 && o.Founding != "" {
		AwaitSuccess(c.t, s.Node, o.Founding)
	}
}

// joinCommand uses the token in a command's output.
func joinCommand(output string) string {
	return "capstan join " + regexp.MustCompile(`capstan1-\S+`).FindString(output) + dirFlag
}

// AddClient joins a host and mounts with program, which is "capstan" or the path of a release.
func (c *Cluster) AddClient(program, mountFlags string) *Client {
	client := c.joinClient(fmt.Sprint("client", len(c.Clients)+1), program, mountFlags)
	c.Clients = append(c.Clients, client)
	client.Mount()
	return client
}

// AddObserver mounts on a host that is not among Clients. The caller unmounts it.
func (c *Cluster) AddObserver(mountFlags string) *Client {
	observer := c.joinClient("observer", "capstan", mountFlags)
	observer.Mount()
	return observer
}

// Guest names the host of MountGuest.
const Guest = "guest"

// MountGuest mounts on a host that is not among Clients, so that no other fault or workload picks it.
// The caller unmounts it.
func (c *Cluster) MountGuest() *Client {
	if c.guest == nil {
		c.guest = c.joinClient(Guest, "capstan", c.Mounts.Flags())
	}
	c.guest.Mount()
	return c.guest
}

func (c *Cluster) joinClient(name, program, mountFlags string) *Client {
	client := &Client{Host: Host{c.LAN.Add(name), c.t}, program: program, flags: mountFlags}
	client.Must(c.join + " --client")
	c.restrictKey(client, c.Mounts)
	return client
}

// AddSquashed mounts with a key that squashes root, on a host that is not among Clients. The caller unmounts it.
func (c *Cluster) AddSquashed(mountFlags string) *Client {
	client := c.joinClient("squashed", "capstan", mountFlags)
	c.restrictKey(client, Squashed)
	client.Mount()
	return client
}

// T returns the test that the cluster belongs to.
func (c *Cluster) T() *testing.T { return c.t }

// Isolate cuts a host off from all others.
func (c *Cluster) Isolate(h Host) (heal func()) {
	c.LAN.Partition(harness.Isolation(h.Node)...)
	return c.LAN.Heal
}

// saveLogs copies the hosts' logs into the directory $LOGS.
func (c *Cluster) saveLogs() {
	dir := os.Getenv("LOGS")
	if dir == "" {
		return
	}
	dir = filepath.Join(dir, c.t.Name())
	must(c.t, os.MkdirAll(dir, 0o755))
	save := func(h Host) { must(c.t, os.WriteFile(filepath.Join(dir, h.Name), []byte(h.Log()), 0o644)) }
	for _, s := range c.Servers {
		save(s.Host)
	}
	for _, cl := range c.Clients {
		save(cl.Host)
	}
	if c.guest != nil {
		save(c.guest.Host)
	}
}
