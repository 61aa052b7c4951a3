package integration

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// A server is retired and the CA replaced, under load. The server's own files are then refused.
func TestRetiredServerKeepsNoCredential(t *testing.T) {
	site := newGuideSite(t, 1)
	retired, node2, node3 := site.host("node1"), site.host("node2"), site.host("node3")
	stopLoad := site.startLoad()
	keyFile := func(h *harness.Node, command string) *harness.Node {
		h.Must("mkdir -p var/lib/capstan")
		node2.Must(command + " --out " + h.Dir + "/var/lib/capstan/capstan.conf")
		return h
	}

	// The monitors know the private half of a volume's key, and the secret of its file tickets.
	node2.Must("capstan volume create v --size 1GiB")
	pod := keyFile(site.host("pod"), "capstan volume key v")
	pod.Must("cp $CAPSTAN_CONF " + retired.Dir + "/volume.conf && capstan mount mnt")
	open, err := os.Create(filepath.Join(pod.Dir, "mnt", "open"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { must(t, open.Close()) }()
	block, written := bytes.Repeat([]byte("ticket"), 20000), 0
	appendBlock := func() {
		t.Helper()
		written++
		if err := errors.Join(csiErr(open.Write(block)), open.Sync()); err != nil {
			t.Fatalf("write %d to a file that stays open: %v", written, err)
		}
	}
	appendBlock()
	// No rank mentions this file again, so its ticket stays the one from before the replacement.
	pod.Must("head -c 1M /dev/zero > mnt/idle && sync mnt/idle")
	idle, err := os.OpenFile(filepath.Join(pod.Dir, "mnt", "idle"), os.O_RDONLY|syscall.O_DIRECT, 0)
	must(t, err)
	defer func() { must(t, idle.Close()) }()
	readIdle := func() { must(t, csiErr(idle.ReadAt(make([]byte, 1<<16), 0))) }
	laptop := keyFile(site.host("laptop"), "capstan auth create laptop")
	retired.Must("cp $CAPSTAN_CONF " + node2.Dir + "/admin.conf && capstan mon backup old.backup")
	daemonOnly, err := conf.Load(retired.Dir + "/var/lib/capstan/capstan.conf")
	if err == nil {
		daemonOnly.AuthKey = ""
		err = daemonOnly.Save(retired.Dir + "/daemon.conf")
	}
	if err != nil {
		t.Fatal(err)
	}
	printed := joinToken.FindString(retired.Must("capstan auth token --client"))
	kept := joinToken.FindString(node2.Must("capstan auth token --client"))

	// It gives up its monitor first, so the removal must remember that it had one.
	node2.Must("capstan pool set data size 2 && capstan pool set meta size 2")
	awaitOutput(t, node2, "capstan osd drain 0", "safe to stop")
	awaitOutput(t, node2, "capstan mon rm node1", `is removed|no monitor`)
	retired.Must("systemctl stop capstan")
	awaitOutput(t, node2, "capstan server rm node1 --conf admin.conf", `revokes key "admin".*capstan auth create`)
	awaitOutput(t, node2, "capstan server rm node1",
		`is removed\nrevoked token:\w+, token:\w+, admin, server.node1\n.*CA's private key.*replace-ca`)
	node2.Must("capstan auth revoke server.node1") // as scripts for 0.2.0 do
	refusedOn(t, node2, "capstan auth revoke server.node9", "no key or token")
	refusedOn(t, retired, "capstan auth ls", `key "admin" was revoked`)
	refusedOn(t, retired, "capstan auth ls --conf daemon.conf", `key "server.node1" was revoked`)
	awaitOutput(t, node2, "capstan status", "node1 .CA_EXPOSED")
	if keys := node2.Must("capstan auth ls"); strings.Count(keys, "token:") != 1 {
		t.Errorf("only the token that node2 has printed should be left:\n%s", keys)
	}

	readIdle()
	refusedOn(t, node2, "capstan auth replace-ca --wait 0s", "key laptop was not renewed")
	awaitOutput(t, node3, "capstan auth ca", `next CA .*\nwaits for +key laptop .*\n$`)
	awaitOutput(t, node3, "capstan status", "CA_REPLACING")
	appendBlock()
	done := node3.Must("capstan auth replace-ca --wait 0s --force")
	fingerprint := regexp.MustCompile(`[0-9a-f]{64}`).FindString(done)
	if status := node2.Must("capstan status"); strings.Contains(status, "CA_") || !strings.Contains(done, "key laptop") {
		t.Errorf("after this:\n%s\nthe status is:\n%s", done, status)
	}

	for _, file := range []string{"$CAPSTAN_CONF", "daemon.conf"} {
		retired.Must("! capstan status --conf " + file)
		refusedOn(t, retired, "capstan auth renew --ca "+fingerprint+" --conf "+file, "do not know key")
	}
	refusedOn(t, retired, "capstan auth renew --ca "+fingerprint+" --conf volume.conf", "capstan volume key")
	for _, token := range []string{printed, kept} {
		refusedOn(t, retired, "capstan join --client --dir again "+token, "before its CA was replaced")
	}
	refusedOn(t, node2, "capstan mon restore "+retired.Dir+"/old.backup --name node2 --data restored", "different CAs")

	refusedOn(t, laptop, "capstan mount mnt", "capstan auth renew --ca")
	laptop.Must("capstan auth renew --ca " + fingerprint + " && capstan mount mnt")

	readIdle()
	appendBlock()
	pod.Must("head -c 200000 /dev/zero > mnt/new && sync mnt/new")
	if got, err := os.ReadFile(filepath.Join(laptop.Dir, "mnt", "volumes", "v", "open")); err != nil || !bytes.Equal(got, bytes.Repeat(block, written)) {
		t.Errorf("the file has %d bytes, not those written: %v", len(got), err)
	}
	stopLoad()
	for _, h := range []*harness.Node{node2, node3} {
		if n := strings.Count(h.Log(), `"started"`); n != 3 {
			t.Errorf("%s has started %d daemons, want 3 and no restart", h.Name, n)
		}
	}
}

// The replacement waits for the end of an upgrade, and the CSI driver and its mount follow it.
func TestReleasedClusterGetsANewCA(t *testing.T) {
	released := harness.BinaryOf(t, "0.2.0")
	c := harness.Up(t, harness.WithBinary(released), harness.Args("--secure", "--mons", "3", "--osds", "1"))
	key := filepath.Join(c.Dir, "old.conf")
	c.Must("auth", "create", "old", "--out", key)
	old := c.Mount("--conf", key)
	c.UseBinary(harness.Binary(t))
	authRefused(t, c, "upgrade all servers", "auth", "replace-ca")
	for _, p := range c.Procs() {
		c.Kill(p.Name)
		c.Start()
	}
	c.AwaitClean()
	authRefused(t, c, "capstan mon finalize", "auth", "replace-ca")
	saysEventually(t, c, []string{"done"}, "mon", "finalize")

	driver := startCSI(t, c, "node")
	volume := driver.create("db")
	must(t, errors.Join(driver.attach(volume), driver.stage(volume)))
	open, err := os.Create(driver.path("stage/f"))
	must(t, err)
	data := bytes.Repeat([]byte("x"), 1<<17)
	must(t, errors.Join(csiErr(open.Write(data)), open.Sync()))

	// The older release can read a key file that has both CAs, and keeps working meanwhile.
	authRefused(t, c, "(key old) runs version 0.2.0", "auth", "replace-ca", "--wait", "0s")
	c.Must("auth", "renew", "--conf", key)
	must(t, exec.Command(released, "status", "--conf", key).Run())
	must(t, os.WriteFile(filepath.Join(old, "f"), data, 0o644))
	c.Unmount(old)

	c.Kill(waitLeader(t, c, "mon.a", "mon.b", "mon.c"))
	authRefused(t, c, "does not answer", "auth", "replace-ca", "--wait", "0s")
	c.Start()
	t.Log(c.Must("auth", "replace-ca"))

	must(t, errors.Join(csiErr(open.Write(data)), open.Sync(), open.Close()))
	must(t, errors.Join(driver.unstage(volume), driver.stage(volume)))
	driver.wantFile("stage/f", string(data)+string(data))
	must(t, errors.Join(driver.unstage(volume), driver.detach(volume, ""), driver.delete(driver.create("later"))))
	if got, err := os.ReadFile(filepath.Join(c.Mount("--conf", key), "f")); err != nil || !bytes.Equal(got, data) {
		t.Errorf("read %d bytes: %v", len(got), err)
	}
}
