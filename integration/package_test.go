package integration

import (
	"debug/elf"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func packageFile(t *testing.T, pattern string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(os.Getenv("CAPSTAN_DIST"), pattern))
	if len(files) != 1 {
		t.Fatalf("%s: %v, %v", pattern, files, err)
	}
	return files[0]
}

func TestPackagesRunACluster(t *testing.T) {
	if os.Getenv("CAPSTAN_DIST") == "" {
		t.Skip("run make package-test")
	}
	t.Run("deb", func(t *testing.T) {
		root := leash.Dir(t, "capstan-deb")
		mustExec(t, "dpkg-deb", "--extract", packageFile(t, "*_"+runtime.GOARCH+".deb"), root)
		binary, err := elf.Open(root + "/usr/bin/capstan")
		must(t, err)
		if binary.Section(".interp") != nil {
			t.Error("the binary is not static")
		}
		must(t, binary.Close())
		runInstallation(t, root, "/usr")
	})
	t.Run("rpm", func(t *testing.T) {
		root := leash.Dir(t, "capstan-rpm")
		mustExec(t, "bsdtar", "-xf", packageFile(t, "*."+mustExec(t, "uname", "-m")+".rpm"), "-C", root)
		runInstallation(t, root, "/usr")
	})
	t.Run("make install", func(t *testing.T) {
		prefix := leash.Dir(t, "capstan-prefix")
		leash.Hold(t, 10*time.Minute, nil)
		mustExec(t, "make", "-C", "..", "install", "PREFIX="+prefix, "SBINDIR="+prefix+"/sbin")
		t.Run("runs", func(t *testing.T) { runInstallation(t, "", prefix) })
		mustExec(t, "make", "-C", "..", "uninstall", "PREFIX="+prefix, "SBINDIR="+prefix+"/sbin")
		if left := mustExec(t, "find", prefix, "!", "-type", "d"); left != "" {
			t.Errorf("make uninstall leaves:\n%s", left)
		}
	})
}

// runInstallation starts the command of capstan.service and mounts through the helper.
func runInstallation(t *testing.T, root, prefix string) {
	harness.NeedMount(t)
	leash.Hold(t, 3*time.Minute, nil)
	version, err := os.ReadFile("../cmd/capstan/VERSION")
	must(t, err)
	usr, work := root+prefix, leash.Dir(t, "capstan-installed")
	capstan, state := usr+"/bin/capstan", work+"/state"
	mustExec(t, "diff", "-r", "../deploy/gateways", usr+"/share/capstan/gateways")
	t.Chdir(work)
	if got := mustExec(t, capstan, "version"); strings.Fields(got)[1]+"\n" != string(version) {
		t.Errorf("version: %s", got)
	}
	mustExec(t, "bash", "-c", ". "+usr+"/share/bash-completion/completions/capstan && complete -p capstan")
	mustExec(t, usr+"/bin/capstan-s3", "--help")
	mustExec(t, "grep", "alert:", usr+"/share/capstan/prometheus/alerts.yml")

	t.Setenv("MANPATH", usr+"/share/man") // systemd-analyze looks up each unit's man page
	t.Setenv("XDG_STATE_HOME", work)
	harness.Need(t, "man")
	relocate := strings.NewReplacer("ExecStart=", "ExecStart="+root, "/var/lib/capstan", state)
	var command string
	for _, name := range []string{"capstan-s3", "capstan-purge@", "capstan-migrate@", "capstan-mirror@", "capstan-mon@", "capstan-osd@", "capstan-mds@", "capstan"} {
		name += ".service"
		text, err := os.ReadFile(usr + "/lib/systemd/system/" + name)
		must(t, err)
		unit := relocate.Replace(string(text))
		must(t, os.WriteFile(name, []byte(unit), 0o644))
		if out := mustExec(t, "systemd-analyze", "verify", "./"+name); strings.Contains(out, "capstan") {
			t.Error(out)
		}
		_, command, _ = strings.Cut(unit, "ExecStart=")
		command, _, _ = strings.Cut(command, "\n")
		words := strings.NewReplacer("%i", "0", "${EVERY}", "5m", "${UNUSED}", "30d", " -- ", " ").Replace(command)
		mustExec(t, "sh", "-c", words+" --help") // its flags exist
	}

	device, _ := attachDisk(t, diskImage(t, 128))
	mustExec(t, capstan, "init", "--dir", state, "--advertise", "127.0.0.1")
	server := exec.Command("sh", "-c", "exec "+command)
	server.Env, server.Stderr = []string{"CAPSTAN_OPTS=--osd " + device}, t.Output()
	must(t, server.Start())
	t.Cleanup(func() {
		must(t, server.Process.Signal(syscall.SIGTERM))
		must(t, server.Wait())
	})
	testkit.Await(t, "an active rank", func() bool {
		out, err := exec.Command(capstan, "status", "--conf", state+"/capstan.conf").Output()
		return err == nil && strings.Contains(string(out), "active mds")
	})
	for _, helper := range []string{"mount.capstan", "mount.fuse.capstan"} {
		point := mkdir(t, work+"/"+helper)
		mustExec(t, usr+"/sbin/"+helper, state+"/capstan.conf", point)
		t.Cleanup(func() { mustExec(t, capstan, "umount", point) })
	}
	must(t, durable("mount.capstan", "file", version))
	wantFileData(t, "mount.fuse.capstan/file", version)
}
