package integration

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/integration/internal/writelog"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/base/luks"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

func needLUKS(t *testing.T) {
	harness.Need(t, "cryptsetup")
	if err := luks.Check(); err != nil {
		t.Skip(err)
	}
}

// stopLUKSServer leaves a host as a reboot would, with its file system unmounted and its disks closed.
func stopLUKSServer(t *testing.T, h *harness.Node, disks ...string) {
	for pid := range h.Processes() {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != syscall.ESRCH {
			must(t, err)
		}
	}
	site.AwaitSuccess(t, h, "umount var")
	site.AwaitSuccess(t, h, "for m in $(lsblk -nlo NAME "+strings.Join(disks, " ")+" | grep capstan-); do cryptsetup close $m || exit; done")
}

func startServerWith(t *testing.T, h *harness.Node, flags string, osds int) {
	h.Must("capstan server --dir " + stateDir + " " + flags + " &")
	site.AwaitSuccess(t, h, fmt.Sprintf("capstan server ls | grep -E 'true +[0-9,]+ +%d '", osds))
}

// One server starts plain with two raw disks, is converted, reboots with its disks under other names,
// and retires one. `make kernel-test` runs this on a kernel that has dm-crypt.
func TestRawDisksAreEncryptedWithLUKS(t *testing.T) {
	needLUKS(t)
	images := []string{diskImage(t, 100), diskImage(t, 100)}
	first, detachFirst := attachDisk(t, images[0])
	second, detachSecond := attachDisk(t, images[1])
	h := harness.NewLAN(t).Add("node1")
	h.Must("mkdir var && mkfs.ext4 -q -O encrypt -E lazy_itable_init,lazy_journal_init disk.img 1G && mount -o loop,noinit_itable disk.img var")
	stop := func() { stopLUKSServer(t, h, first, second) }
	defer stop()
	start := func(flags string, osds int) { startServerWith(t, h, flags, osds) }
	restart := func(flags string, osds int) {
		stop()
		h.Must("mount -o loop,noinit_itable disk.img var")
		start(flags, osds)
	}
	h.Must("echo " + secret.New() + " >secret")
	h.Must("capstan init --advertise " + h.IP + " --dir " + stateDir + " --osd " + first)
	h.Must("printf 'pg_num_data = 4\\npg_num_meta = 2\\n' >>$CAPSTAN_CONF")
	start("", 1)
	h.Must("capstan pool set data size 1 && capstan pool set meta size 1 && capstan mount $PWD/mnt")
	writeMarkers(h)
	h.Must("capstan umount $PWD/mnt && sync -f var")
	onDisk := map[string]string{"contents": markers["contents"], "a deleted file": markers["a deleted file"]}
	if got := foundIn(t, onDisk, images[0]); !slices.Equal(got, slices.Sorted(maps.Keys(onDisk))) {
		t.Fatalf("the plain disk shows only %q", got)
	}

	restart("--secret-from file:$PWD/secret --osd "+second, 2)
	site.AwaitSuccess(t, h, "capstan encryption status | grep -E 'osd.1 +"+second+" +luks2'")
	h.Must("capstan osd drain 0")
	wantAnswer(t, h, "capstan encryption convert", "erased and refilled osd.0")
	h.Must("capstan osd in 0")
	wantAnswer(t, h, "capstan encryption status", "6 of 6 places are encrypted")
	h.Must("capstan osd drain 1 && cryptsetup isLuks --type luks2 " + first)

	stop()
	detachFirst()
	detachSecond()
	second, _ = attachDisk(t, images[1])
	first, _ = attachDisk(t, images[0])
	h.Must("mount -o loop,noinit_itable disk.img var")
	wantRefusal(t, h, "capstan osd fsck "+stateDir+"/osd.0 --secret-from 'command:capstan encryption new-secret'", "wrong secret")
	wantAnswer(t, h, "capstan osd fsck "+stateDir+"/osd.0", " 0 findings")
	start("", 2)
	h.Must("capstan mount $PWD/mnt")
	checkMarkers(h)
	h.Must("capstan umount $PWD/mnt && sync -f var")
	if got := foundIn(t, markers, images[0], images[1], h.Dir+"/disk.img"); got != nil {
		t.Errorf("the disks show %q", got)
	}

	restart("--forget-osd $(grep -o '/dev/loop[0-9]*' "+stateDir+"/server.json | tail -1)", 1)
	site.AwaitSuccess(t, h, "grep 'destroyed the key of the retired osd.1' log")
	wantAnswer(t, h, "capstan osd wipe "+second, "is blank")
}

// A conversion is recorded once. The server then starts from what a power loss at some of its steps would
// have left on the raw disk and in the file system, and must finish it. CAPSTAN_POWER_LOSSES says at how many.
func TestPowerLossWhileARawDiskIsConverted(t *testing.T) {
	const fileSystem, raw = 0, 1
	const convert = "capstan daemon osd.0 " + encryption.CommandConvert
	needLUKS(t)
	disks := writelog.Mount(t, 512<<20, 100<<20+12288)
	system, _ := attachDisk(t, disks.Path(fileSystem))
	device, _ := attachDisk(t, disks.Path(raw))
	h := harness.NewLAN(t).Add("node1")
	mount := "mount -o noinit_itable " + system + " var"
	h.Must("mkdir var && mkfs.ext4 -q -b 4096 -O encrypt -E lazy_itable_init,lazy_journal_init " + system + " && " + mount)
	defer stopLUKSServer(t, h, device)
	// An OSD that has not given its store up is asked again. Asking often would slow an emulator down.
	finish := func() {
		command := "capstan encryption status | grep -E 'osd.0 +" + device + " +luks2' || { " + convert + "; false; }"
		testkit.Await(t, "the conversion", func() error {
			err := site.Shell(h, command)
			if err != nil {
				time.Sleep(5 * time.Second)
			}
			return err
		})
		if disks.Has(raw, markers["contents"]) {
			t.Fatal("the converted disk shows a marker")
		}
	}

	h.Must("echo " + secret.New() + " >secret")
	h.Must("capstan init --advertise " + h.IP + " --dir " + stateDir + " --osd " + device)
	h.Must("printf 'pg_num_data = 4\\npg_num_meta = 2\\n' >>$CAPSTAN_CONF")
	startServerWith(t, h, "", 1)
	h.Must("capstan pool set data size 1 && capstan pool set meta size 1 && capstan mount $PWD/mnt")
	writeMarkers(h)
	h.Must("capstan umount $PWD/mnt")
	stopLUKSServer(t, h, device)
	h.Must(mount)
	startServerWith(t, h, "--secret-from file:$PWD/secret --osd-size 64MiB --osd $PWD/var/second", 2)
	h.Must("capstan osd drain 0 && sync -f var")
	if !disks.Has(raw, markers["contents"]) {
		t.Fatal("the plain disk shows no marker")
	}
	history := disks.Record(finish)

	seed := seeds.First(t)
	chance := rand.New(rand.NewPCG(seed, 0))
	cuts := history.Span(raw)
	t.Logf("seed %d; flushes %d to %d of %v", seed, cuts[0], cuts[len(cuts)-1], history)
	chance.Shuffle(len(cuts), func(i, j int) { cuts[i], cuts[j] = cuts[j], cuts[i] })
	for _, n := range cuts[:min(len(cuts), site.Number(t, "CAPSTAN_POWER_LOSSES", 2))] {
		leash.Hold(t, 8*time.Minute, nil)
		t.Logf("power loss after flush %d", n)
		stopLUKSServer(t, h, device)
		disks.Rewind(history, n, chance)
		h.Must(mount)
		h.Must("capstan server --dir " + stateDir + " &")
		finish()
	}
	h.Must("capstan osd in 0 && capstan osd drain 1 && capstan mount $PWD/mnt")
	checkMarkers(h)
	h.Must("capstan umount $PWD/mnt")
}
