package gateways

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/sys"
)

const (
	userName = "capstan-test"
	password = "secret"
	// The directory in which a harness.Node looks for capstan.conf.
	serverDir = " --dir var/lib/capstan"
)

// site is a server with a plain mount, two gateways, and a host for their clients. The addresses
// are those in deploy/gateways.
type site struct {
	server   *harness.Node
	plain    mount
	gateways [2]*gateway // by CTDB's node number
	outside  *harness.Node
	guest    *guest
}

// gateway is a host that also has mount and PID namespaces.
type gateway struct {
	*harness.Node
	enter string
}

func newSite(t *testing.T, kernel string) *site {
	lan := harness.NewLAN(t)
	server := lan.Add("server")
	s := &site{server: server, gateways: [2]*gateway{newGateway(t, lan.Add("gw1")), newGateway(t, lan.Add("gw2"))}, outside: lan.Add("client")}
	s.guest = bootGuest(t, s.outside, kernel)

	token := regexp.MustCompile(`capstan1-\S+`).FindString(server.Must("capstan init --advertise " + server.IP + serverDir))
	server.Must("capstan server --osd-size 1GiB" + serverDir + " &")
	await(t, "the plain mount", func() (string, error) { return server.Run("capstan mount -o allow_other mnt") })
	server.Must(fmt.Sprintf("chmod 755 . .. && mkdir -m 700 mnt/ctdb && install -d -o %d mnt/share", userID))
	s.plain = mount{name: "plain", dir: filepath.Join(server.Dir, "mnt/share"), do: sys.Kernel{User: userID}.Do}

	for _, g := range s.gateways {
		g.must(t, fmt.Sprintf("groupadd -g %[1]d %[2]s && useradd -l -u %[1]d -g %[1]d %[2]s", userID, userName))
		g.must(t, "capstan join "+token+" --dir /etc/capstan --client && mount /srv/share && mount /srv/ctdb && ctdbd")
	}
	for _, g := range s.gateways {
		g.startNFS(t)
	}
	s.awaitHealth(t)
	s.gateways[0].must(t, fmt.Sprintf(`printf '%[1]s\n%[1]s\n' | smbpasswd -s -a %s`, password, userName))
	for _, g := range s.gateways {
		g.must(t, "smbd")
		g.awaitPort(t, 445)
	}
	return s
}

func newGateway(t *testing.T, host *harness.Node) *gateway {
	pid := host.Must(fmt.Sprintf("unshare --mount --pid --fork --kill-child --mount-proc %q %q %q &",
		absolute(t, "testdata/host"), absolute(t, "../../deploy/gateways"), harness.Binary(t)))
	await(t, host.Name, func() (string, error) { return host.Run("cat log && test -e ready") })
	g := &gateway{host, fmt.Sprintf("nsenter --mount=/proc/%[1]s/ns/mnt --pid=/proc/%[1]s/ns/pid_for_children", pid)}
	t.Cleanup(func() {
		if t.Failed() {
			logs, err := host.Run("tail -n 25 logs/*/*log*")
			t.Logf("%s (%v):\n%s", host.Name, err, logs)
		}
	})
	return g
}

func (g *gateway) run(command string) (string, error) {
	return g.Run(g.enter + " env -u CAPSTAN_CONF bash -c '" + strings.ReplaceAll(command, "'", `'\''`) + "'")
}

func (g *gateway) must(t *testing.T, command string) string {
	t.Helper()
	return succeed(t, g.run, command)
}

func succeed(t *testing.T, run func(string) (string, error), command string) string {
	t.Helper()
	out, err := run(command)
	if err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
	return out
}

// startNFS first waits a second, because Ganesha derives its client ids from its start time.
func (g *gateway) startNFS(t *testing.T) {
	g.must(t, "sleep 1 && ganesha.nfsd -L /var/log/ganesha/ganesha.log")
	g.awaitPort(t, 2049)
}

func (g *gateway) awaitPort(t *testing.T, port int) {
	await(t, fmt.Sprint(g.Name, ":", port), func() (string, error) { return g.Run(fmt.Sprintf("ss -Hltn sport = %d | grep .", port)) })
}

func (s *site) awaitHealth(t *testing.T) {
	t.Helper()
	for _, g := range s.gateways {
		await(t, "CTDB on "+g.Name, func() (string, error) { return g.run("ctdb nodestatus all") })
	}
}

func absolute(t *testing.T, path string) string {
	path, err := filepath.Abs(path)
	must(t, err)
	_, err = os.Stat(path)
	must(t, err)
	return path
}
