package site

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/base/secret"
)

// SecretFlag names a server's secret, which is not on its disk.
const SecretFlag = " --secret-from file:$PWD/secret"

// Encrypts says whether a run with this seed uses an encrypted cluster. Every third does, unless
// $ENCRYPTED is 1 or 0.
func Encrypts(seed uint64) bool {
	if choice := os.Getenv("ENCRYPTED"); choice != "" {
		return choice != "0"
	}
	return seed%3 == 0
}

// Secret is the one that seals the servers' keys.
func (c *Cluster) Secret() string { return c.secret }

// Join is the command that gives a host its key.
func (c *Cluster) Join() string { return c.join }

// Image is the file that holds the server's disk.
func (s *Server) Image() string { return s.disk.dir + ".img" }

// SetSecrets replaces the content of the host's source.
func (h Host) SetSecrets(secrets ...string) {
	path := filepath.Join(h.Dir, "secret")
	must(h.t, os.WriteFile(path+".new", []byte(strings.Join(secrets, "\n")+"\n"), 0o600))
	must(h.t, os.Rename(path+".new", path))
}

// SetSecrets does so on all servers. The first secret is the cluster's from then on.
func (c *Cluster) SetSecrets(secrets ...string) {
	c.secret = secrets[0]
	for _, s := range c.Servers {
		s.SetSecrets(secrets...)
	}
}

// Reboot cuts the power of a stopped server's disk. The kernel forgets its keys.
func (s *Server) Reboot() { s.disk.losePower() }

// PowerOff is the fault "power-loss" for the given servers.
func (c *Cluster) PowerOff(servers ...*Server) (powerOn func()) {
	return Injector{Cluster: c}.powerOff(servers...)
}

// powerOffSoon cuts the power of one server or of all, at a random time within span.
func (c Injector) powerOffSoon(span time.Duration) (victim string, powerOn func()) {
	time.Sleep(time.Duration(c.Rand.Int64N(int64(span))))
	if c.Rand.IntN(2) == 0 {
		return "all servers", c.powerOff(c.Cluster.Servers...)
	}
	s := c.server()
	return s.Name, c.powerOff(s)
}

// finish ends the administrator's command that a fault has interrupted, and repeats it until it succeeds.
func (c *Cluster) finish(command string) {
	admin := Host{c.Admin, c.t}
	admin.send(admin.PIDs(command), syscall.SIGKILL)
	admin.AwaitEnd(command)
	AwaitSuccess(c.t, c.Admin, command)
}

// Rotation cuts the power while an encrypted cluster gets a new secret. Its repair finishes the
// rotation, takes the old secret away, and cuts the power again.
var Rotation = Fault{"rotation", func(c Injector) (string, func()) {
	const rotate = "capstan encryption rotate"
	cl, next := c.Cluster, secret.New()
	cl.AwaitHealthy()
	cl.SetSecrets(next, cl.secret)
	cl.Admin.Must(rotate + " &")
	victim, powerOn := c.powerOffSoon(time.Second)
	return victim, func() {
		powerOn()
		cl.finish(rotate)
		cl.SetSecrets(next)
		c.powerOff(cl.Servers...)()
		cl.AwaitHealthy()
	}
}}

// Conversion encrypts a plain cluster. It cuts the power as a server first starts with the secret, and
// again while an OSD is rebuilt.
var Conversion = Fault{"conversion", func(c Injector) (string, func()) {
	const convert = "capstan encryption convert"
	cl, unlucky := c.Cluster, c.server()
	cl.SetSecrets(secret.New())
	for _, s := range cl.Servers {
		cl.AwaitHealthy()
		s.Stop(syscall.SIGTERM)
		s.StartWith(SecretFlag)
		if s == unlucky {
			time.Sleep(time.Duration(c.Rand.Int64N(int64(500 * time.Millisecond))))
			c.powerOff(s)
			cl.LAN.Heal()
			s.StartWith(SecretFlag)
		}
	}
	cl.AwaitHealthy()
	cl.Admin.Must(convert + " &")
	AwaitSuccess(cl.t, cl.Admin, "grep rebuilding log")
	victim, powerOn := c.powerOffSoon(1500 * time.Millisecond)
	return victim, func() {
		powerOn()
		cl.finish(convert)
		cl.AwaitHealthy()
		cl.Admin.Must("capstan encryption status")
		cl.join = joinCommand(cl.Admin.Must("capstan auth token")) // the CA is a new one
	}
}}
