package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// sshSite is a coordinator and two hosts with an sshd each. The hosts have process ids and monotonic
// clocks of their own, and print a banner at login.
type sshSite struct {
	t     *testing.T
	login *harness.Node
	nodes []*harness.Node
}

func newSSHSite(t *testing.T) *sshSite {
	sshd, ssh := harness.Need(t, "sshd"), harness.Need(t, "ssh")
	harness.Need(t, "ssh-keygen")
	lan := harness.NewLAN(t)
	s := &sshSite{t: t, login: lan.Add("login"), nodes: []*harness.Node{lan.Add("node1"), lan.Add("node2")}}
	if out, err := s.login.Run("unshare --pid --time --fork ip addr add fd00::1/64 dev eth0 nodad"); err != nil {
		harness.Missing(t, "IPv6, and pid and time namespaces", out)
	}
	s.nodes[1].Must("ip addr add fd00::3/64 dev eth0 nodad")
	must(t, os.MkdirAll("/run/sshd", 0o755)) // the empty directory that sshd confines itself to
	dir := s.login.Dir
	s.login.Must(`for k in user host; do ssh-keygen -q -t ed25519 -N '' -f $k; done; echo "* $(cat host.pub)" >known; mkdir bin`)
	write := func(name, text string) { must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700)) }
	write("bin/ssh", fmt.Sprintf("#!/bin/sh\nexec %s -F %s/ssh_config \"$@\"\n", ssh, dir))
	write("ssh_config", fmt.Sprintf(`IdentityFile %[1]s/user
IdentitiesOnly yes
IdentityAgent none
UserKnownHostsFile %[1]s/known
GlobalKnownHostsFile /dev/null
BatchMode yes
KexAlgorithms curve25519-sha256
`, dir))
	write("sshd_config", fmt.Sprintf(`HostKey %[1]s/host
AuthorizedKeysFile %[1]s/user.pub
AuthenticationMethods publickey
StrictModes no
PermitUserRC no
PidFile none
SetEnv HOME=%[1]s PATH=%[2]s:/usr/bin:/bin
ForceCommand printf 'Welcome to the site\n> '; eval "exec $SSH_ORIGINAL_COMMAND"
`, dir, filepath.Dir(dir)))
	for i, n := range s.nodes {
		n.Must(fmt.Sprintf("unshare --pid --time --monotonic %d --fork %s -D -e -f %s/sshd_config &", (i+1)*100_000, sshd, dir))
		testkit.Await(t, "sshd listens", func() bool { return strings.Count(n.Log(), "Server listening") == 2 })
	}
	return s
}

// lockcertOverSSH is the command line on the coordinator, where ssh has the site's configuration.
func lockcertOverSSH(t *testing.T, args string) string {
	if !strings.Contains(args, "--slice") {
		args = "--slice 40ms " + args
	}
	return fmt.Sprintf("PATH=$PWD/bin:$PATH capstan lockcert --seed %d --grace 15ms --junit r.xml --html r.html %s", seeds.First(t), args)
}

func (s *sshSite) file(name string) string {
	text, err := os.ReadFile(filepath.Join(s.login.Dir, name))
	must(s.t, err)
	return string(text)
}

func (s *sshSite) run(args string, status int, want ...string) {
	s.t.Helper()
	out, err := s.login.Run(lockcertOverSSH(s.t, args))
	if _, missing := os.Stat(filepath.Join(s.login.Dir, "r.xml")); missing != nil {
		s.t.Fatalf("lockcert %s: %v, and no report: %v\n%s", args, err, missing, out)
	}
	all := out + s.file("r.xml") + s.file("r.html")
	if exitCode(err) != status || strings.Contains(out, "may be left") || slices.ContainsFunc(want, func(w string) bool { return !strings.Contains(all, w) }) {
		s.t.Fatalf("lockcert %s: %v, want status %d and %q\n%s", args, err, status, want, out)
	}
}

// mustBeClean waits until no worker or agent runs, and dir is empty.
func (s *sshSite) mustBeClean(dir string) {
	s.t.Helper()
	testkit.Await(s.t, "lockcert has cleaned up", func() bool {
		for _, n := range append(s.nodes, s.login) {
			for _, args := range n.Processes() {
				if strings.Contains(args, "lockcert") {
					return false
				}
			}
		}
		left, err := os.ReadDir(dir)
		must(s.t, err)
		return len(left) == 0
	})
}

func TestLockcertOverSSH(t *testing.T) {
	s := newSSHSite(t)
	// With this bug flock is wrong between mounts, and all else is right.
	c := harness.Up(t, harness.Args("--osds", "1", "--wrong", "flock-local"))
	const name = "/a b;$(false)"
	a, b := c.Mount("-o", "allow_other")+name, c.Mount("-o", "allow_other")+name
	mkdir(t, a)
	targets := fmt.Sprintf(" '10.0.0.2:%s' 'root@[fd00::3]:%s'", a, b)

	only := "--only posix/getlk,posix/history,ofd/counter,ofd/interrupt,ofd/kill-holder,names/replace,data/append,perm/setid"
	if long() {
		only = "--only '!flock,!locks,!*/failover,!attr/append-position,!mmap/locked-rows' --slice 700ms"
	}
	s.run(only+targets, 0, "\nCONFORMANT", `failures="0" errors="0"`)
	s.run("--only flock/exclusion --launch 'ssh -tt'"+targets, 1, "flock/exclusion, across mounts", `failures="1"`, "<rect ")
	s.run("--remote-binary /no/capstan"+targets, 2, "/no/capstan: No such file", `errors="1"`)
	s.run("10.0.0.2:/no/dir", 2, "10.0.0.2:/no/dir: statfs: no such file", "COULD NOT RUN")
	for pid := range s.nodes[0].Processes() {
		s.run(fmt.Sprintf("--only posix/blocking --launch 'nsenter --net --uts --target {host}' '%s' '%d:%s'", a, pid, b), 0)
		break
	}
	s.mustBeClean(a)
}

func TestLockcertOverSSHIsCutShort(t *testing.T) {
	s := newSSHSite(t)
	dir := mkdir(t, s.login.Dir+"/shared")
	targets := fmt.Sprintf(" 10.0.0.2:%s 10.0.0.3:%s", dir, dir)

	// Ctrl-C reaches the whole process group, ssh included.
	job, err := strconv.Atoi(s.login.Must("set -m; " + lockcertOverSSH(s.t, "--only posix/counter --minutes 5"+targets) + " &"))
	must(t, err)
	testkit.Await(t, "the run has begun", func() bool { return strings.Contains(s.login.Log(), "across") })
	must(t, syscall.Kill(-job, syscall.SIGINT))
	s.mustBeClean(dir)
	if !strings.Contains(s.login.Log(), "could not run") || !strings.Contains(s.file("r.xml"), `failures="0" errors="1"`) {
		t.Errorf("after Ctrl-C:\n%s\n%s", s.login.Log(), s.file("r.xml"))
	}

	// The first host goes silent while its workers hold and await a lock. The timeout also limits each login.
	s.login.Must(lockcertOverSSH(s.t, "--only flock/failover --host-timeout 10s --disturb 'touch held; until [ -e cut ]; do sleep 0.05; done'"+targets) + " &")
	testkit.Await(t, "the lock is held", func() bool { return slices.Contains(strings.Fields(s.login.Must("ls")), "held") })
	s.nodes[0].Unplug()
	s.login.Must("touch cut")
	s.mustBeClean(dir)
	if !strings.Contains(s.login.Log(), "could not run: flock/failover: 10.0.0.2:") || !strings.Contains(s.file("r.xml"), `failures="0" errors="1"`) {
		t.Errorf("after the loss of a host:\n%s\n%s", s.login.Log(), s.file("r.xml"))
	}
}
