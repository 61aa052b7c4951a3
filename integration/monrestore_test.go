package integration

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// The backup predates a PG split, a second rank and writes that osd.0 missed. Its own maps would
// make osd.0 the primary of some PGs again.
func TestRestoreFromAnOldBackupLosesNothing(t *testing.T) {
	c := harness.Up(t, harness.Args("--secure", "--mons", "3", "--standbys", "1"))
	m, backup := c.Mount(), filepath.Join(t.TempDir(), "backup")
	files := map[string][]byte{}
	write := func(dir, text string) {
		for i := range 16 {
			name := fmt.Sprint(dir, "/f", i)
			files[name] = []byte(name + text)
			must(t, os.WriteFile(filepath.Join(m, name), files[name], 0o644))
		}
		c.Must("sync", m)
	}
	write(".", "old")
	c.Must("config", "set", "recovery_rate", "1GiB")
	c.Must("mon", "backup", backup)
	c.Must("config", "set", "recovery_rate", "2GiB")
	refuses(t, c, []string{"another file"}, "mon", "backup", c.Conf())
	restore := []string{"mon", "restore", backup, "--data", filepath.Join(c.Dir, "mon.b")}
	refuses(t, c, []string{"monitor is running"}, restore...)

	lateKey := filepath.Join(t.TempDir(), "late.conf")
	c.Must("auth", "create", "late", "--role", "admin", "--out", lateKey)
	saysEventually(t, c, []string{"done"}, "pool", "set", "data", "pg_num", "32")
	c.Must("fs", "set", "ranks", "2")
	saysEventually(t, c, []string{"rank 1   active", "40, 40 clean"}, "status")
	must(t, setPin(mkdir(t, m+"/d"), "1"))
	c.Kill("osd.0")
	write(".", "new")
	write("d", "new")

	c.Kill("mon.a", "mon.b", "mon.c", "osd.1")
	refuses(t, c, []string{"holds a store"}, restore...)
	for _, name := range []string{"mon.a", "mon.b", "mon.c"} {
		must(t, os.RemoveAll(filepath.Join(c.Dir, name)))
	}
	// Away from the OSDs' directories, only the running osd.2 can be asked.
	elsewhere := []string{"mon", "restore", backup, "--data", filepath.Join(t.TempDir(), "mon.a")}
	refuses(t, c, []string{"osd.0,osd.1", "--without"}, elsewhere...)
	says(t, c, []string{"only osd.0", "lost"}, append(elsewhere, "--maps", filepath.Join(c.Dir, "osd.1"), "--without", "osd.0,osd.2")...)

	c.Must(restore...)
	c.Start()
	c.AwaitClean()
	saysEventually(t, c, []string{"3 of 3"}, "status")
	saysEventually(t, c, []string{"1GiB", "osd.0 osd.1 osd.2"}, "config", "show", "recovery_rate")
	refuses(t, c, []string{"revoked"}, "status", "--conf", lateKey)
	fresh := c.Mount()
	for name, want := range files {
		if got, err := os.ReadFile(filepath.Join(fresh, name)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: %q, %v, want %q", name, got, err, want)
		}
	}
	write("d", "through the mount from before")
}

// A month after the installation, the certificates in all files have expired, and only monitors renew them.
func TestRestoreAsksOSDsWhoseCertificatesHaveExpired(t *testing.T) {
	const lifetime = 10 * time.Second
	c := harness.Up(t, harness.Args("--secure", "--osds", "1", "--auth-cert-lifetime", lifetime.String()))
	backup := filepath.Join(t.TempDir(), "backup")
	c.Must("mon", "backup", backup)
	c.Kill("mon.a")
	time.Sleep(lifetime)
	elsewhere := func() []string {
		return []string{"mon", "restore", backup, "--data", filepath.Join(t.TempDir(), "mon.a")}
	}
	c.Must(elsewhere()...)
	c.Kill("osd.0")
	refuses(t, c, []string{"osd.0 did not answer: "}, elsewhere()...)
}

func TestOSDRefusesMonitorsThatWentBack(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	c.Stop()
	store, old := filepath.Join(c.Dir, "mon.a", "store"), t.TempDir()
	must(t, os.CopyFS(old, os.DirFS(store)))
	c.Start()
	c.Stop()
	must(t, os.RemoveAll(store))
	must(t, os.CopyFS(store, os.DirFS(old)))
	blocked(t, harness.Binary(t), "mon", "--conf", c.Conf(), "--data", filepath.Dir(store))
	refuses(t, c, []string{"osd.0", "mon restore"}, "osd", "--id", "0", "--data", filepath.Join(c.Dir, "osd.0"))
}

// An OSD of 0.3.0 hangs while compression is turned on, and is refused afterwards. It goes on saving the
// maps that it gets, and those show the compressed pool as an erasure-coded one.
func TestRestoreIgnoresTheMapsOfARefusedOSD(t *testing.T) {
	old := harness.BinaryOf(t, "0.3.0")
	c := eagerCluster(t, 4)
	c.UseBinary(old)
	c.Restart("osd.3")
	c.UseBinary(harness.Binary(t))
	c.AwaitClean()
	mnt, backup := c.Mount(), filepath.Join(t.TempDir(), "backup")
	files := map[string][]byte{"text": mixedText(0, 5<<20)}
	storeAt(t, mnt+"/text", files["text"], 0)
	c.Unmount(mnt)
	c.Must("mon", "backup", backup)

	refused := c.Proc("osd.3").PID
	must(t, syscall.Kill(refused, syscall.SIGSTOP))
	saysEventually(t, c, []string{"osd.3    DOWN"}, "status")
	c.Must("osd", "out", "3")
	c.Must("pool", "set", "data", "compress", "on")
	awaitCoding(t, c, "compressed", compressedAtLeast(5<<20))
	c.Kill("osd.0", "osd.1", "osd.2")
	must(t, syscall.Kill(refused, syscall.SIGCONT))
	testkit.Await(t, "the refused OSD has the newest maps", func() bool {
		saved, err := mapfile.ReadCopy(filepath.Join(c.Dir, "osd.3", mapfile.Name))
		return err == nil && saved.OSD.UsesCoding() && !saved.OSD.OSDs[0].Up
	})

	c.Stop()
	must(t, os.RemoveAll(filepath.Join(c.Dir, "mon.a")))
	c.Must("mon", "restore", backup, "--data", filepath.Join(c.Dir, "mon.a"))
	c.Start()
	c.AwaitClean()
	says(t, c, []string{"pool data (1+2)"}, "df")
	awaitCoding(t, c, "still compressed", compressedAtLeast(5<<20))
	wantStored(t, c, "restored", files)
}
