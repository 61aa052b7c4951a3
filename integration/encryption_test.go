package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/browser"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/cluster/monbackup"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

const stateDir = "$PWD/var/lib/capstan"

// markers are what markerScript leaves in a cluster, and the label of a private key.
var markers = map[string]string{
	"a name":             "marker-of-a-name",
	"contents":           "marker-of-contents",
	"an inline file":     "marker-of-inline-data",
	"a deleted file":     "marker-of-deleted-data",
	"an xattr":           "marker-of-an-xattr",
	"a link's target":    "marker-of-a-target",
	"a snapshot's name":  "marker-of-a-snapshot",
	"the monitors' list": "marker-of-a-key",
	"a server's key":     "PRIVATE KEY-----",
}

func writeMarkers(client *harness.Node) { client.Must(markerScript) }

const markerScript = `set -e; mkdir mnt/d; cd mnt/d
		yes marker-of-contents | head -c 5M >marker-of-a-name
		yes marker-of-deleted-data | head -c 1M >deleted
		echo marker-of-inline-data >small
		setfattr -n user.x -v marker-of-an-xattr small
		ln -s marker-of-a-target link
		mkdir .snap/marker-of-a-snapshot
		rm deleted
		sync -f .`

func checkMarkers(client *harness.Node) {
	client.Must(`set -e; cd mnt/d
		yes marker-of-contents | head -c 5M | cmp - marker-of-a-name
		yes marker-of-deleted-data | head -c 1M | cmp - .snap/marker-of-a-snapshot/deleted
		grep -q marker-of-inline-data small`)
}

// foundIn returns the names of those texts that occur anywhere in the files, which may be sparse.
func foundIn(t *testing.T, texts map[string]string, files ...string) []string {
	found := map[string]bool{}
	for _, path := range files {
		f, err := os.Open(path)
		must(t, err)
		for from, to := int64(0), int64(0); ; {
			if from, err = f.Seek(to, unix.SEEK_DATA); errors.Is(err, syscall.ENXIO) {
				break
			}
			must(t, err)
			to, err = f.Seek(from, unix.SEEK_HOLE)
			must(t, err)
			data, err := io.ReadAll(io.NewSectionReader(f, from, to-from))
			must(t, err)
			for name, text := range texts {
				if bytes.Contains(data, []byte(text)) {
					found[name] = true
				}
			}
		}
		must(t, f.Close())
	}
	return slices.Sorted(maps.Keys(found))
}

func imagesOf(servers ...*site.Server) (images []string) {
	for _, s := range servers {
		s.Must("sync -f var")
		images = append(images, s.Image())
	}
	return images
}

// sealedKeys returns the end of each key file's sealed part, by the daemon's directory.
func sealedKeys(t *testing.T, s *site.Server, dirs ...string) map[string]string {
	keys := map[string]string{}
	for _, dir := range dirs {
		var file struct{ Sealed string }
		must(t, json.Unmarshal([]byte(s.Must("cat "+stateDir+"/"+dir+"/sealed-keys.json")), &file))
		keys[dir] = file.Sealed[len(file.Sealed)-60:]
	}
	return keys
}

func wantRefusal(t *testing.T, on *harness.Node, command, text string) {
	t.Helper()
	if out, err := on.Run(command); err == nil || !strings.Contains(out, text) {
		t.Fatalf("%s: want a failure with %q, got %v:\n%s", command, text, err, out)
	}
}

func wantAnswer(t *testing.T, on *harness.Node, command, text string) {
	t.Helper()
	if out := on.Must(command); !strings.Contains(out, text) {
		t.Fatalf("%s: want %q, got:\n%s", command, text, out)
	}
}

func siteOptions(t *testing.T, encrypted bool) site.Options {
	harness.Need(t, "setfattr")
	return site.Options{Disks: true, Encrypted: encrypted, OSDSize: "128MiB", Limit: 8 * time.Minute, Settings: `ec_after = "500ms"`,
		Founding: "capstan pool set data pg_num 16 && capstan pool set meta pg_num 8"}
}

// markedSite has markers in replicas, shards, a snapshot and the monitors.
func markedSite(t *testing.T, encrypted bool) (*site.Cluster, *site.Client) {
	c := site.New(t, siteOptions(t, encrypted))
	c.Admin.Must("capstan pool set data ec 2+1")
	client := c.AddClient("capstan", "")
	writeMarkers(client.Node)
	c.AwaitStatus("encoded data", func(s health.Status) bool { return len(s.Coding) > 0 && s.Coding[0].Bytes > 0 })
	c.Admin.Must("capstan auth create marker-of-a-key --out key.conf")
	return c, client
}

// The search of the disks must find every marker in a plain cluster, or its silence would prove nothing.
func TestEncryptedDisksShowNoMarker(t *testing.T) {
	for name, encrypted := range map[string]bool{"plain": false, "encrypted": true} {
		t.Run(name, func(t *testing.T) {
			c, client := markedSite(t, encrypted)
			c.PowerOff(c.Servers...)()
			c.AwaitHealthy()
			client.Unmount()
			client.Mount()
			checkMarkers(client.Node)
			c.Admin.Must("capstan mon backup backup")

			backup := filepath.Join(c.Admin.Dir, "backup")
			state, err := monbackup.Load(t.Context(), backup, secret.Source("file:"+c.Servers[0].Dir+"/secret"))
			must(t, err)
			texts := maps.Clone(markers)
			texts["the CA's key"] = string(state.Keys.CAKey)
			want := slices.Sorted(maps.Keys(texts))
			if encrypted {
				texts["the secret"], want = c.Secret(), nil
			}
			if got := foundIn(t, texts, imagesOf(c.Servers...)...); !slices.Equal(got, want) {
				t.Errorf("the disks show %q, want %q", got, want)
			}
			if got := foundIn(t, texts, backup); slices.Contains(got, "the CA's key") == encrypted {
				t.Errorf("the backup shows %q", got)
			}
		})
	}
}

func TestWrongOrMissingSecretChangesNothing(t *testing.T) {
	previous := harness.BinaryOf(t, "0.3.0")
	c, client := markedSite(t, true)
	s, other := c.Servers[1], secret.New()

	stranger := site.Host{Node: c.LAN.Add("stranger")}
	stranger.Must("mkdir var && mkfs.ext4 -q disk.img 64M && mount -o loop disk.img var && echo " + other + " >secret")
	defer stranger.Must("umount var")
	keys := c.Admin.Must("capstan auth ls | cut -d' ' -f1")
	wantRefusal(t, stranger.Node, c.Join(), "the cluster is encrypted: join with --secret-from")
	wantRefusal(t, stranger.Node, c.Join()+site.SecretFlag, "tune2fs -O encrypt")
	stranger.Must("umount var && tune2fs -O encrypt disk.img && mount -o loop disk.img var")
	wantRefusal(t, stranger.Node, c.Join()+site.SecretFlag, "wrong secret: the cluster's has the fingerprint")
	wantRefusal(t, stranger.Node, c.Join()+" --secret-from ''", "must be file:")
	stranger.Must("rmdir " + stateDir)
	wantAnswer(t, c.Admin, "capstan auth ls | cut -d' ' -f1 | tr '\\n' ' '", strings.ReplaceAll(keys, "\n", " "))

	s.SetSecrets(other)
	wantRefusal(t, c.Admin, "capstan health", "SECRET_UNUSABLE")
	s.Stop(syscall.SIGTERM)
	s.Must("sync -f var")
	s.Reboot()
	const listing = "find " + stateDir + " ! -type d -printf '%i %s %T@\\n' | sort"
	before := s.Must(listing)
	osd := " osd --id 1 --data " + stateDir + "/osd.1 --conf " + c.Admin.Dir + "/var/lib/capstan/capstan.conf"
	for command, text := range map[string]string{
		"capstan server --dir " + stateDir:                                "wrong secret",
		"capstan server --secret-from file:/nowhere --dir " + stateDir:    "no such file",
		"capstan server --secret-from 'command:exit 3' --dir " + stateDir: "exit status 3",
		"capstan init --advertise " + s.IP + " --dir " + stateDir:         "already belongs to a cluster",
		"capstan health":                          "is encrypted and locked",
		"capstan why":                             "is encrypted and locked",
		"capstan daemon osd.1 status":             "is encrypted and locked",
		"capstan status":                          "is encrypted and locked",
		"capstan" + osd:                           "is encrypted: say with --secret-from",
		"capstan" + osd + site.SecretFlag:         "wrong secret",
		"capstan osd fsck " + stateDir + "/osd.1": "wrong secret",
		previous + " server --dir " + stateDir:    "is not a server's directory",
		previous + " init --advertise " + s.IP + " --dir " + stateDir: "already belongs to a cluster",
		previous + osd: "use the newer capstan",
	} {
		wantRefusal(t, s.Node, command, text)
	}
	if after := s.Must(listing); after != before {
		t.Fatalf("the refused commands have changed the files from\n%s\nto\n%s", before, after)
	}

	s.SetSecrets(c.Secret())
	wantAnswer(t, s.Node, "capstan osd fsck "+stateDir+"/osd.1", " 0 findings")
	s.Must("capstan encryption unlock " + stateDir + " && capstan config")
	wantRefusal(t, s.Node, previous+" server --dir "+stateDir, "has format 2")
	s.StartWith(`--secret-from "command:cat $PWD/secret"`)
	c.AwaitHealthy()
	wantAnswer(t, c.Admin, "capstan encryption status", "9 of 9 places are encrypted")
	wantAnswer(t, c.Admin, "capstan health --json", `"encrypted": 9`)
	wantAnswer(t, c.Admin, "capstan metrics osd.1", `capstan_encrypted{daemon="osd.1"} 1`)
	checkMarkers(client.Node)

	const keyFile = stateDir + "/osd.1/sealed-keys.json"
	s.Must(`sed -i.good 's/"sealed": "Y/"sealed": "Z/' ` + keyFile)
	wantRefusal(t, c.Admin, "capstan encryption status", "osd.1/sealed-keys.json is damaged")
	s.Must("mv " + keyFile + ".good " + keyFile)

	s.Stop(syscall.SIGTERM)
	s.Must("cp secret var/secret")
	s.StartWith("--secret-from file:$PWD/var/secret")
	c.AwaitHealthy()
	wantRefusal(t, c.Admin, "capstan health", "SECRET_EXPOSED")
}

func TestRotationAndRestoreFromASealedBackup(t *testing.T) {
	c, client := markedSite(t, true)
	first, last := c.Servers[0], c.Servers[2]
	old, next := c.Secret(), secret.New()
	wantAnswer(t, first.Node, "capstan mon backup old.backup", "sealed with the secret")
	formerKeys := sealedKeys(t, first, ".", "osd.0", "mon.node1")
	if got := foundIn(t, formerKeys, imagesOf(first)...); len(got) != 3 {
		t.Fatalf("the search finds only the keys of %q", got)
	}

	c.SetSecrets("This file is managed by Ansible and Puppet", next, old)
	wantRefusal(t, c.Admin, "capstan encryption rotate", "looks like text")
	c.SetSecrets(old)
	first.SetSecrets(next, old)
	wantRefusal(t, c.Admin, "capstan encryption rotate", "give all servers the same; nothing was changed")
	wantRefusal(t, c.Admin, "capstan health", "SECRET_ROTATING")
	c.SetSecrets(next, old)
	last.Stop(syscall.SIGTERM)
	wantRefusal(t, c.Admin, "capstan encryption rotate", "keep the old secret")
	last.Start()
	c.AwaitHealthy()
	wantAnswer(t, c.Admin, "capstan encryption rotate", "3 key files were changed\nno disk needs")
	if got := foundIn(t, formerKeys, imagesOf(first)...); got != nil {
		t.Errorf("the disk still has the keys of %q under the old secret", got)
	}

	c.SetSecrets(next)
	c.Admin.Must("capstan encryption status && capstan mon backup " + first.Dir + "/new.backup")
	for i, s := range c.Servers {
		s.Stop(syscall.SIGTERM)
		s.Must(fmt.Sprintf("rm -r %s/mon.* && cp %[1]s/osd.%d/maps %s/maps.%[2]d && sync -f var", stateDir, i, first.Dir))
		s.Reboot()
	}
	const restore = " --data " + stateDir + "/mon.node1 --maps maps.1,maps.2"
	first.Must("capstan encryption unlock " + stateDir)
	wantRefusal(t, first.Node, "capstan mon restore old.backup"+restore, "add the secret of that time")
	first.Must("capstan mon restore new.backup" + restore)
	for _, s := range c.Servers {
		s.Start()
	}
	c.AwaitHealthy()
	checkMarkers(client.Node)
	if got := foundIn(t, markers, imagesOf(c.Servers...)...); got != nil {
		t.Errorf("after the restore the disks show %q", got)
	}
}

func TestRetiringDestroysKeys(t *testing.T) {
	c, client := markedSite(t, true)
	c.AddServer(siteOptions(t, true))
	s := c.Servers[3]
	restart := func(flags string, osdsUp int) {
		s.Stop(syscall.SIGTERM)
		s.StartWith(flags)
		site.AwaitSuccess(t, c.Admin, fmt.Sprintf("capstan server ls | grep -E 'node4 +[^ ]+ +false +[0-9,]+ +%d '", osdsUp))
	}
	site.AwaitSuccess(t, c.Admin, "capstan osd df | grep 'osd.3 *up'")
	restart("--osd $PWD/var/disk", 2)
	keys := sealedKeys(t, s, "osd.3", "osd.4")
	wantKeys := func(when string, want ...string) {
		t.Helper()
		if got := foundIn(t, keys, imagesOf(s)...); !slices.Equal(got, want) {
			t.Fatalf("%s, the disk has the keys of %q, want %q", when, got, want)
		}
	}

	restart("--forget-osd $PWD/var/disk", 1)
	time.Sleep(time.Second)
	wantKeys("while it may be moving to another server", "osd.3", "osd.4")
	restart("--osd $PWD/var/disk", 2)
	c.Admin.Must("capstan osd drain 4")
	wantKeys("after the drain, which can be undone", "osd.3", "osd.4")
	restart("--forget-osd $PWD/var/disk", 1)
	site.AwaitSuccess(t, s.Node, "grep 'destroyed the key of the retired osd.4' log && rmdir var/disk")
	wantKeys("after the disk's retirement", "osd.3")

	site.AwaitSuccess(t, c.Admin, "capstan osd rm 4") // it is refused until the PGs have reported their shards
	c.Admin.Must("capstan server retire node4")
	s.AwaitEnd(site.AnyProcess)
	wantKeys("after the server's retirement")
	c.AwaitHealthy()
	checkMarkers(client.Node)
}

func TestConversionWhileAClientWrites(t *testing.T) {
	c, client := markedSite(t, false)
	wantRefusal(t, c.Admin, "capstan encryption convert", "restart each server with --secret-from")
	c.Admin.Must("capstan auth revoke marker-of-a-key") // or the new CA would wait for its file
	ca := c.Admin.Must("capstan auth ca")
	client.Must(`bash -c 'for ((n = 0; ; n++)); do
		yes $n | head -c 100k | dd of=mnt/load$((n % 8)) conv=fsync status=none && yes $n | head -c 100k | cmp - mnt/load$((n % 8)) || break
		[ ! -e stop ] || { touch stopped; break; }
		sleep 0.2
	done' &`)

	seed := seeds.First(t)
	victim, repair := site.Conversion.Inject(site.Injector{Cluster: c, Rand: rand.New(rand.NewPCG(seed, 0))})
	t.Logf("seed %d: %s lost power", seed, victim)
	repair()

	client.Must("touch stop")
	site.AwaitSuccess(t, client.Node, "cat log; test -e stopped")
	client.Unmount()
	client.Mount()
	checkMarkers(client.Node)
	c.Admin.Must("capstan fsck")
	replaced := c.Admin.Must("capstan auth ca")
	c.Admin.Must("capstan encryption convert")
	if again := c.Admin.Must("capstan auth ca"); replaced == ca || again != replaced {
		t.Errorf("want one replacement of the CA, got\n%s%s%s", ca, replaced, again)
	}
	// Old plain text may remain, as in a freed block that another file has reserved before the discard.
	wantAnswer(t, c.Admin, "capstan encryption status", "old plain text was discarded")
	client.Must(strings.NewReplacer("marker-of-", "later-marker-", "mnt/d", "mnt/later").Replace(markerScript))
	c.Admin.Must("capstan auth create later-marker-of-its-key --out later.conf")
	if got := foundIn(t, map[string]string{"what was written since": "later-marker-"}, imagesOf(c.Servers...)...); got != nil {
		t.Errorf("the disks show %q", got)
	}
}

func TestAnOrdinaryUserRunsAnEncryptedTestCluster(t *testing.T) {
	h := harness.NewLAN(t).Add("node1")
	const mount = "mount -o loop disk.img var"
	h.Must("chmod 755 .. && mkfs.ext4 -q -O encrypt -E root_owner=65534:65534 disk.img 512M && mkdir var && " + mount)
	defer site.AwaitSuccess(t, h, "umount var")
	h.Must("capstan encryption new-secret >secret")
	user := harness.Need(t, "setpriv") + " --reuid 65534 --regid 65534 --clear-groups " + programForUsers(t)
	up, down := user+" dev up --secure --osds 1 --osd-size 64MiB --dir $PWD/var/dev", user+" dev down --dir $PWD/var/dev"
	defer h.Must(down)

	h.Must(up + site.SecretFlag)
	h.Must(down)
	site.AwaitSuccess(t, h, "umount var")
	h.Must(mount + " && test ! -e var/dev/capstan.conf")
	h.Must(up)
	wantAnswer(t, h, user+" encryption status --conf var/dev/capstan.conf", "3 of 3 places are encrypted")
}

func TestDashboardCountsEncryptedPlaces(t *testing.T) {
	need(t, "chromium")
	dir := mountDisk(t, encryptableDisk(t), "ext4", "")
	up := []string{"dev", "up", "--secure", "--osds", "1", "--osd-size", "64MiB", "--dir", dir + "/dev", "--secret-from", "command:echo " + secret.New()}
	defer mustExec(t, harness.Binary(t), "dev", "down", "--dir", dir+"/dev")
	mustExec(t, harness.Binary(t), up...)
	url, _ := startDashboard(t, dir+"/dev/capstan.conf")
	p := dashboardPage{browser.Start(t), t}
	p.Open(url)
	p.await("#health", "3/3 places encrypted")
	p.shoot("encrypted")
}

func encryptableDisk(t *testing.T) string {
	disk, _ := attachDisk(t, diskImage(t, 512))
	mustExec(t, "mkfs.ext4", "-q", "-O", "encrypt", disk)
	return disk
}
