package integration

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/doctest"
)

// guideRepeatable matches the commands that a reader repeats until the cluster settles.
var guideRepeatable = regexp.MustCompile(`^capstan (status|health|why|locks|pool set|fs (status|subtrees)|osd (df|tree))\b`)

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
}

func newGuideShell(t *testing.T) *guideShell {
	binary := harness.Binary(t)
	leash.Hold(t, 4*time.Minute, func() string { return "a command of the page hangs" })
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
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
		output, failed := sh.run(step.Command)
		err := step.Check(output, failed)
		if err != nil && guideRepeatable.MatchString(step.Command) && time.Now().Before(deadline) {
			continue
		}
		sh.t.Logf("%s:%d\n$ %s\n%s", page.Path, step.Line, step.Command, output)
		sh.must(err)
		return
	}
}

func (sh *guideShell) run(command string) (output string, failed bool) {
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
