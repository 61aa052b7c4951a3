package integration

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/doctest"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// guideRepeatable matches the commands that a reader repeats until the cluster settles.
var guideRepeatable = regexp.MustCompile(`^capstan (status|health|why|locks|pool set|config show|server (ls|rm)|fs (status|subtrees)|osd (df|tree)|mirror (promote|.* --status))\b`)

// TestGuides types the console blocks of each page into a shell and compares the output. A page
// that links to the README's test cluster starts from there. With -v it prints the transcripts.
func TestGuides(t *testing.T) {
	harness.NeedMount(t)
	pages, err := doctest.Pages("..")
	if err != nil {
		t.Fatal(err)
	}
	readme := pages[0]
	for _, page := range pages {
		if len(page.Session()) == 0 {
			continue
		}
		t.Run(filepath.Base(page.Path), func(t *testing.T) {
			for _, step := range page.Session() {
				if strings.Contains(step.Command, "etfattr ") { // one package has getfattr and setfattr
					harness.Need(t, "getfattr")
				}
			}
			sh := newGuideShell(t)
			if strings.Contains(page.Prose(), "README.md#run") {
				for _, step := range readme.Session() {
					if strings.HasPrefix(step.Command, "capstan umount") {
						break
					}
					sh.play(readme, step)
				}
			}
			for _, step := range page.Session() {
				sh.play(page, step)
			}
		})
	}
}

// guideShell is a bash process in which the manual's paths and port lead to private ones.
type guideShell struct {
	t        *testing.T
	dir      string
	stdin    io.Writer
	statuses *bufio.Scanner
	relocate *strings.Replacer
	restore  *strings.Replacer
	commands int
	home     string // of the user who types the commands; "": root does
}

func newGuideShell(t *testing.T) *guideShell {
	binary := harness.Binary(t)
	leash.Hold(t, 0, func() string { return "a command of the page hangs" })
	dir := leash.Dir(t, "guide")
	sh := &guideShell{t: t, dir: dir}
	sh.must(os.Symlink(binary, filepath.Join(dir, "capstan")))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	sh.must(err)
	sh.must(listener.Close())
	host, err := os.Hostname()
	sh.must(err)
	const monitor = "127.0.0.1:6789"
	sh.relocate = strings.NewReplacer("/mnt/", dir+"/mnt/", "/var/", dir+"/var/", monitor, listener.Addr().String())
	sh.restore = strings.NewReplacer(dir, "", listener.Addr().String(), monitor, host+":", "node1:")

	bash := exec.Command("bash", "-o", "pipefail")
	bash.Dir = dir
	bash.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "LC_ALL=C", "CAPSTAN_CONF="+dir+"/unset")
	bash.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	sh.stdin, err = bash.StdinPipe()
	sh.must(err)
	stdout, err := bash.StdoutPipe()
	sh.must(err)
	sh.statuses = bufio.NewScanner(stdout)
	sh.must(bash.Start())
	t.Cleanup(func() {
		sh.must(syscall.Kill(-bash.Process.Pid, syscall.SIGKILL))
		leash.Free(dir)
		var killed *exec.ExitError
		if err := bash.Wait(); !errors.As(err, &killed) {
			sh.must(err)
		}
	})
	return sh
}

func (sh *guideShell) must(err error) {
	sh.t.Helper()
	if err != nil {
		sh.t.Fatal(err)
	}
}

func (sh *guideShell) play(page doctest.Page, step doctest.Step) {
	switch step.Command {
	case "su - alice":
		sh.becomeUser()
		return
	case "exit":
		sh.home = ""
		return
	}
	var first string
	testkit.Await(sh.t, step.Command, func() error {
		output, failed := sh.run(step.Command)
		first = cmp.Or(first, output)
		err := step.Check(output, failed)
		if err != nil && first != output {
			err = fmt.Errorf("%w\nthe first attempt printed:\n%s", err, first)
		}
		if err != nil && guideRepeatable.MatchString(step.Command) {
			return err
		}
		sh.t.Logf("%s:%d\n$ %s\n%s", page.Path, step.Line, step.Command, output)
		sh.must(err)
		return nil
	})
}

// becomeUser lets the user 2001 type the next commands, without a key. /home/alice stands for /mnt/a/home/alice.
func (sh *guideShell) becomeUser() {
	if os.Geteuid() != 0 {
		sh.t.Skip("only root can become another user")
	}
	sh.must(os.Chmod(sh.dir, 0o755))
	sh.must(os.Remove(sh.dir + "/capstan"))
	sh.must(os.Symlink(programForUsers(sh.t), sh.dir+"/capstan"))
	sh.home = "/mnt/a/home/alice"
}

func (sh *guideShell) run(command string) (output string, failed bool) {
	if sh.home != "" {
		command = fmt.Sprintf("env -u CAPSTAN_CONF -C %s HOME=%[1]s setpriv --reuid 2001 --regid 2001 --clear-groups bash -o pipefail -c '%s'",
			sh.home, strings.ReplaceAll(command, "'", `'\''`))
		defer func() {
			output = strings.NewReplacer("/mnt/a/home", "/home", "user 2001", "user alice").Replace(output)
		}()
	}
	sh.commands++ // a file for each, since background jobs keep theirs open
	file := fmt.Sprintf("%s/output.%d", sh.dir, sh.commands)
	_, err := fmt.Fprintf(sh.stdin, "{ %s\n} >%q 2>&1 </dev/null; echo $?\n", sh.relocate.Replace(command), file)
	sh.must(err)
	if !sh.statuses.Scan() {
		sh.t.Fatalf("the shell ended during %q (%v)", command, sh.statuses.Err())
	}
	text, err := os.ReadFile(file)
	sh.must(err)
	return sh.restore.Replace(string(text)), sh.statuses.Text() != "0"
}

// systemctlStandIn runs a host's server as the package's unit does. The working directory stands
// for the host's root.
const systemctlStandIn = `#!/bin/bash
set -e
units=${0%/*}/units
start() {
	. etc/default/capstan
	capstan server --dir "$PWD/var/lib/capstan" --osd-size 1GiB $CAPSTAN_OPTS >>log 2>&1 &
	echo $! >server.pid
}
stop() {
	kill "$(<server.pid)" 2>/dev/null || true # a retired server has ended by itself
	while grep -qs . "/proc/$(<server.pid)/cmdline"; do sleep 0.1; done
}
case "$*" in
"start capstan" | "enable --now capstan") start ;;
"stop capstan" | "disable --now capstan") stop ;;
"restart capstan") stop; start ;;
"enable --now capstan-"*@*.timer) test -e "$units/${3%@*}@.timer" ;;
"start capstan-purge@"* | "start capstan-migrate@"*)
	name=${2#*@} unit=$units/${2%@*}@.service
	eval "$(sed -n "s,^ExecStart=/usr/bin/,,; T; s,%i,etc/default/${2%@*}.$name,; p" "$unit")"
	;;
*) echo "the test's systemctl does not know: $*" >&2; exit 1 ;;
esac
`

// TestGuidesOnServers types the shell-session blocks of two guides on the servers that their prompts
// name. Meanwhile one client writes files and another reads them, and neither may see an error.
func TestGuidesOnServers(t *testing.T) {
	s := newGuideSite(t, 1)
	defer s.startLoad()()
	s.follow(guidePage(t, "disks.md"))
	s.follow(guidePage(t, "pools.md"))
}

func guidePage(t *testing.T, name string) doctest.Page {
	pages, err := doctest.Pages("..")
	must(t, err)
	return pages[slices.IndexFunc(pages, func(p doctest.Page) bool { return p.Path == "docs/guides/"+name })]
}

// guideSite is a cluster of the servers node1 to node3. Other hosts appear when they are first named.
type guideSite struct {
	t     *testing.T
	lan   *harness.LAN
	hosts map[string]*harness.Node
	token string // the last that a command printed
}

func newGuideSite(t *testing.T, disksPerServer int) *guideSite {
	s := &guideSite{t: t, lan: harness.NewLAN(t), hosts: map[string]*harness.Node{}}
	defer s.backdate()()
	first := s.host("node1")
	onPath := filepath.Dir(first.Dir)
	if err := os.WriteFile(filepath.Join(onPath, "systemctl"), []byte(systemctlStandIn), 0o755); err != nil {
		t.Fatal(err)
	}
	units, err := filepath.Abs("../deploy/systemd")
	must(t, err)
	must(t, os.Symlink(units, filepath.Join(onPath, "units")))
	disk := serverDir
	for i := range disksPerServer {
		disk += fmt.Sprint(" --osd srv/disk", i+1)
	}
	s.token = joinToken.FindString(first.Must("capstan init --advertise " + first.IP + disk))
	for server := range 3 {
		h := s.host(fmt.Sprint("node", server+1))
		if h != first {
			h.Must("capstan join " + s.token + disk)
		}
		h.Must("systemctl start capstan")
		for i := range disksPerServer {
			awaitOutput(t, h, "capstan osd df", fmt.Sprintf(`osd\.%d +up`, server*disksPerServer+i))
		}
	}
	awaitHealthy(t, first, 3)
	return s
}

// backdate sets the clocks of the first three servers back by $CAPSTAN_TEST_AGE_DAYS, for the installation.
// All certificates in their files have then expired, as on any cluster from its second month on.
func (s *guideSite) backdate() (restore func()) {
	if os.Getenv("CAPSTAN_TEST_AGE_DAYS") == "" {
		return func() {}
	}
	if !harness.HasWrongClock(s.t) {
		s.t.Skip("use make old-cluster, on amd64")
	}
	setClocks := func(offset time.Duration) {
		for _, name := range []string{"node1", "node2", "node3"} {
			s.host(name).SetClock(offset)
		}
	}
	setClocks(-time.Duration(site.Number(s.t, "CAPSTAN_TEST_AGE_DAYS", 0)) * 24 * time.Hour)
	return func() {
		setClocks(0)
		first := s.host("node1")
		awaitHealthy(s.t, first, 3)
		s.token = joinToken.FindString(first.Must("capstan auth token"))
	}
}

func (s *guideSite) host(name string) *harness.Node {
	if s.hosts[name] == nil {
		s.hosts[name] = s.lan.Add(name)
		s.hosts[name].Must("mkdir -p etc/default && touch etc/default/capstan")
	}
	return s.hosts[name]
}

func (s *guideSite) follow(page doctest.Page) {
	if len(page.HostSession()) == 0 {
		s.t.Fatalf("%s has no such shell-session block", page.Path)
	}
	for _, step := range page.HostSession() {
		s.play(page, step)
	}
}

func (s *guideSite) mount(host string) *harness.Node {
	h := s.host(host)
	h.Must("capstan join " + s.token + serverDir + " --client && capstan mount mnt")
	return h
}

func (s *guideSite) play(page doctest.Page, step doctest.HostStep) {
	h := s.host(step.Host)
	const inFileSystem = "--direct /" // such a path is not on the host
	command := strings.NewReplacer(inFileSystem, inFileSystem, " /", " "+h.Dir+"/", "TOKEN", s.token).Replace(step.Command)
	testkit.Await(s.t, step.Command, func() error {
		output, exit := h.Run(command)
		output = strings.ReplaceAll(output, h.Dir, "")
		err := step.Check(output, exit != nil)
		if err != nil && guideRepeatable.MatchString(step.Command) {
			return err
		}
		s.t.Logf("%s:%d\n%s# %s\n%s", page.Path, step.Line, step.Host, step.Command, output)
		if err != nil {
			s.t.Fatal(err)
		}
		if token := joinToken.FindString(output); token != "" {
			s.token = token
		}
		return nil
	})
}

// startLoad runs until stop is called, which then reads all files through a new mount.
func (s *guideSite) startLoad() (stop func()) {
	writer, reader := s.mount("client1"), s.mount("client2")
	files := writtenFiles{}
	ctx, cancel := context.WithCancel(s.t.Context())
	var load errgroup.Group
	load.Go(func() error {
		for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			name := rand.Text()
			files[name] = bytes.Repeat([]byte(name), 1000)
			if err := passFile(writer, reader, name, files[name]); err != nil {
				return err
			}
		}
		return nil
	})
	return func() {
		cancel()
		if s.t.Failed() { // the load may be waiting for a cluster that is down
			return
		}
		if err := load.Wait(); err != nil {
			s.t.Fatalf("an application saw an error: %v", err)
		}
		unmountAndWait(s.t, reader)
		reader.Must("capstan mount mnt")
		files.check(s.t, reader)
		s.t.Logf("%d files were written and read meanwhile", len(files))
	}
}

// passFile writes a file durably on one host and compares it on another.
func passFile(writer, reader *harness.Node, name string, data []byte) error {
	f, err := os.Create(filepath.Join(writer.Dir, "mnt", name))
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	got, err := os.ReadFile(filepath.Join(reader.Dir, "mnt", name))
	if err == nil && !bytes.Equal(got, data) {
		err = fmt.Errorf("%s reads %d bytes of %s, not those written", reader.Name, len(got), name)
	}
	return err
}
