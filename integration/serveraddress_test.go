package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// privateHosts is a mount namespace with an /etc/hosts of its own.
type privateHosts struct {
	t    *testing.T
	file string
	pid  string
}

// newPrivateHosts makes the namespace, which lasts as long as the host runs. It detaches its
// copies of other tests' mounts, which would otherwise outlast their unmount.
func newPrivateHosts(t *testing.T, h *harness.Node) *privateHosts {
	p := &privateHosts{t: t, file: filepath.Join(h.Dir, "hosts")}
	p.write()
	p.pid = h.Must(fmt.Sprintf(`unshare --mount --propagation private sh -c 'findmnt -rno TARGET | grep ^%s/ | xargs -r umount -lc
		mount --bind hosts /etc/hosts && touch ready && exec sleep infinity' &`, filepath.Dir(filepath.Dir(h.Dir))))
	awaitOutput(t, h, "ls", "ready")
	return p
}

// write gives each host the name NAME.test.
func (p *privateHosts) write(hosts ...*harness.Node) {
	text := "127.0.0.1 localhost\n"
	for _, h := range hosts {
		text += fmt.Sprintf("%s %s.test\n", h.IP, h.Name)
	}
	if err := os.WriteFile(p.file, []byte(text), 0o644); err != nil {
		p.t.Fatal(err)
	}
}

// in returns the command that runs `capstan ARGS` in the namespace.
func (p *privateHosts) in(args string) string {
	return fmt.Sprintf(`nsenter --mount --target %s env --chdir "$PWD" capstan %s`, p.pid, args)
}

func stopServer(t *testing.T, h *harness.Node) {
	t.Helper()
	h.Must(fmt.Sprint("kill ", pidOn(t, h, "capstan server ")))
	testkit.Await(t, "the server stops", func() bool { return len(h.Processes()) == 0 })
}

func moveHost(h *harness.Node, ip string) {
	h.Must(fmt.Sprintf("ip address del %s/24 dev eth0 && ip address add %s/24 dev eth0", h.IP, ip))
	h.IP = ip
}

func TestServersKeepTheirNamesAndChangeAddresses(t *testing.T) {
	lan := harness.NewLAN(t)
	a, b, c, d, client := lan.Add("a"), lan.Add("b"), lan.Add("c"), lan.Add("d"), lan.Add("client")
	dns := newPrivateHosts(t, client)
	start := dns.in("server --osd-size 1GiB" + serverDir + " &")

	// The only monitor moves, from an IP address to a name.
	a.Must("capstan init --advertise " + a.IP + serverDir)
	a.Must(start)
	awaitOutput(t, a, "capstan status", "active mds.a")
	refusedOn(t, a, "capstan server set-address 10.0.0.1:7000"+serverDir, "stop the server first")
	stopServer(t, a)
	moveHost(a, "10.0.0.11")
	dns.write(a, b, c, d)
	a.Must(start)
	awaitOutput(t, a, "cat log", "capstan server set-address")
	stopServer(t, a)
	refusedOn(t, a, "capstan server set-address 10.0.0.1"+serverDir, "not an address of this host")
	a.Must(dns.in("server set-address a.test" + serverDir))
	a.Must(start)
	awaitOutput(t, a, dns.in("status"), "active mds.a at a.test:6800")

	join := "join " + joinToken.FindString(a.Must(dns.in("auth token"))) + serverDir
	for i, h := range []*harness.Node{b, c, d} {
		h.Must(dns.in(join + " --advertise " + h.Name + ".test"))
		h.Must(start)
		awaitOutput(t, h, dns.in("osd df"), fmt.Sprintf(`osd\.%d +up`, i+1))
	}
	unsettled := regexp.MustCompile(`DOWN|PG_|RANK_|RETIRING|\nrecovery|\ngrowing`)
	settled := func(pattern string) {
		t.Helper()
		awaitCommand(t, b, dns.in("status"), func(out string) bool {
			return strings.Contains(out, "mons     3 of 3") && strings.Contains(out, pattern) && !unsettled.MatchString(out)
		})
	}
	settled("160 clean")
	client.Must(dns.in(join+" --client") + " && " + dns.in("mount mnt"))
	mounted, files := &harness.Node{Name: "client", Dir: "/proc/" + dns.pid + "/root" + client.Dir}, writtenFiles{}
	files.add(t, mounted)
	stored := b.Must(dns.in("status --json") + " && " + dns.in("server ls --json") + " && cat ../*/var/lib/capstan/{server.json,capstan.conf*}")
	if strings.Contains(stored, "10.0.0.") {
		t.Fatalf("a name was resolved:\n%s", stored)
	}

	// Only the DNS record of a changes. Its monitor has led so far, and has taken the hold of c.
	earliest := time.Now().Add(time.Hour - time.Second)
	hold := jsonOn[struct{ Until time.Time }](t, b, dns.in("server hold c --for 1h --json"))
	if hold.Until.Before(earliest) || time.Until(hold.Until) > time.Hour {
		t.Errorf("a hold of an hour lasts until %v", hold.Until)
	}
	stopServer(t, a)
	moveHost(a, "10.0.0.21")
	dns.write(a, b, c, d)
	a.Must(start)
	settled("SERVER_HELD")

	// The monitor of c moves to another port. The hold keeps its OSD in, and its monitor there.
	b.Must(dns.in("config set osd_out_after 1s"))
	c.Must(dns.in("server ok-to-stop --wait 2m"))
	stopServer(t, c)
	c.Must("ip address add 10.0.0.4/32 dev lo")
	refusedOn(t, c, dns.in("server set-address d.test"+serverDir), "server d has the address")
	c.Must("ip address del 10.0.0.4/32 dev lo && grep c.test:6789 var/lib/capstan/server.json")
	c.Must(dns.in("server set-address c.test:7000" + serverDir))
	refusedOn(t, b, dns.in("server ok-to-stop"), "mon.c is not in the quorum")
	if out := b.Must(dns.in("server ok-to-stop; echo =$?; ") + dns.in("server ok-to-stop x; echo =$?")); !regexp.MustCompile(`(?s)=1.*no server "x".*=2`).MatchString(out) {
		t.Errorf("want the exit statuses 1 and 2:\n%s", out)
	}
	files.add(t, mounted)
	if out := b.Must(dns.in("osd df | grep osd.2")); strings.Contains(out, ", out") {
		t.Errorf("osd.2 is out in spite of the hold:\n%s", out)
	}
	c.Must(start)
	settled("SERVER_HELD")

	// An OSD is marked out once its hold has expired. d has no monitor that would move then.
	b.Must(dns.in("server release c") + " && " + dns.in("server hold d --for 1h"))
	stopServer(t, d)
	b.Must(dns.in("server hold d --for 1s"))
	awaitOutput(t, b, dns.in("osd df"), `osd\.3 +DOWN, out`)
	d.Must(start)
	settled("health   ok")

	// A retirement is cancelled, and a second one is finished although the server has died.
	refusedOn(t, a, dns.in("server retire a"), "a server that stays")
	refusedOn(t, b, dns.in("server retire a d"), "without a, d there are 2")
	b.Must(dns.in("server retire d --no-wait"))
	awaitOutput(t, b, dns.in("health"), "SERVER_RETIRING")
	b.Must(dns.in("server retire d --cancel"))
	settled("160 clean")
	b.Must(dns.in("server retire a --no-wait"))
	a.SwitchOff()
	b.Must(dns.in("server retire a"))
	settled("mon.d")
	files.check(t, mounted)
}
