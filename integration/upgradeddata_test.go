package integration

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/wire"
)

// addedState is what version 0.2.0 stores and 0.1.0 does not: keys, volumes, quotas, layouts, inline
// files and an OSD on a raw device.
type addedState struct {
	t   *testing.T
	c   *harness.Cluster
	osd *rawOSD

	volumeKey, revokedKey string
	keys                  string
	files                 map[string][]byte // by path in the file system
}

const addedQuota = 4 << 20

func newAddedState(t *testing.T, c *harness.Cluster, binary string, osds int) *addedState {
	device, _ := attachDisk(t, diskImage(t, 1024))
	return &addedState{t: t, c: c, osd: moveToRawDevice(t, c, binary, t.TempDir(), device, osds), files: map[string][]byte{}}
}

// rawOSD is an OSD on a raw device, beside those of a dev cluster.
type rawOSD struct {
	args []string
	kill func()
}

// moveToRawDevice starts a rawOSD with the given id and its directory in dir, and drains osd.0.
func moveToRawDevice(t *testing.T, c *harness.Cluster, binary, dir, device string, id int) *rawOSD {
	name := "osd." + strconv.Itoa(id)
	// A copy of the configuration keeps the OSD plain in an encrypted cluster. Not every kernel has dm-crypt.
	conf := t.TempDir() + "/capstan.conf"
	mustExec(t, "cp", c.Conf(), conf)
	o := &rawOSD{args: []string{"osd", "--conf", conf, "--id", strconv.Itoa(id), "--data", dir + "/" + name,
		"--osd-device", device, "--log-level", "warn"}}
	o.start(t, binary)
	testkit.Await(t, name+" to start", func() bool {
		_, err := c.Run("daemon", "--dir", dir, name, "status")
		return err == nil
	})
	c.Must("osd", "drain", "0")
	return o
}

func (o *rawOSD) start(t *testing.T, binary string) {
	cmd := exec.Command(binary, o.args...)
	cmd.Stderr = t.Output()
	must(t, cmd.Start())
	o.kill = sync.OnceFunc(func() { t.Log(cmd.Process.Kill(), cmd.Wait()) })
	t.Cleanup(o.kill)
}

func (s *addedState) write(mnt string) {
	t, c := s.t, s.c
	s.volumeKey = filepath.Join(t.TempDir(), "web.conf")
	c.Must("volume", "create", "web", "--size", fmt.Sprint(addedQuota))
	c.Must("volume", "key", "web", "--out", s.volumeKey)
	s.revokedKey = createKey(c, "revoked")
	c.Must("auth", "revoke", "revoked")
	s.keys = c.Must("auth", "ls", "--json")

	c.Must("pool", "create", "fast", "pg_num=4", "size=1")
	c.Must("fs", "add-data-pool", "fast")
	must(t, setLayout(mkdir(t, mnt+"/striped"), dirLayout, stripedLayout))
	setLimit(t, mnt+"/few", wire.QuotaFilesXattr, 3)
	awaitInline(t, c, mnt)
	random := rand.NewChaCha8([32]byte{})
	for path, size := range map[string]int{"/striped/f": 2<<20 + 70000, "/few/tiny": 1, "/few/inline": 4096,
		"/volumes/web/f": 1 << 20} {
		s.files[path] = make([]byte, size)
		_, err := random.Read(s.files[path])
		must(t, err)
		must(t, writeSynced(mnt+path, s.files[path]))
	}
}

// checkAndRemove reads the state through a new mount and finds its limits still in force.
func (s *addedState) checkAndRemove(mnt string) {
	t, c := s.t, s.c
	for path, want := range s.files {
		wantContents(t, mnt+path, want)
	}
	wantLayout(t, mnt+"/striped/f", fileLayout, "stripe_count=3")
	wantNewFiles(t, mnt+"/striped", "pool=fast")
	failsWith(t, "a create beyond max_files", writeSynced(mnt+"/few/more", nil), syscall.EDQUOT)
	grown := bytes.Repeat(s.files["/few/inline"], 2)
	must(t, withOpenFile(os.O_WRONLY|os.O_APPEND, func(f *os.File) error {
		_, err := f.Write(s.files["/few/inline"])
		return err
	})(mnt+"/few/inline"))
	wantContents(t, mnt+"/few/inline", grown)

	for _, name := range []string{"revoked", "web"} {
		if keys := c.Must("auth", "ls", "--json"); strings.Count(keys, name) != strings.Count(s.keys, name) {
			t.Errorf("keys after the upgrade:\n%s\nbefore:\n%s", keys, s.keys)
		}
	}
	authRefused(t, c, "revoked", "status", "--conf", s.revokedKey)
	if v := volumeJSON[volume.Info](t, c, "info web"); v.Size != addedQuota || v.Used != 1<<20 {
		t.Errorf("volume info shows %+v", v)
	}
	web := c.Mount("--conf", s.volumeKey)
	wantContents(t, web+"/f", s.files["/volumes/web/f"])
	wantRoom(t, web+"/g", addedQuota-1<<20)
	failsWith(t, "raising its own quota", unix.Setxattr(web, wire.QuotaBytesXattr, []byte("1G"), 0), syscall.EPERM)
	c.Unmount(web)

	c.Must("volume", "rm", "web")
	must(t, os.RemoveAll(mnt+"/striped"))
	must(t, os.RemoveAll(mnt+"/few"))
}
