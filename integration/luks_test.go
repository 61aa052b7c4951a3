package integration

import (
	"fmt"
	"maps"
	"slices"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/base/luks"
	"github.com/capstan-fs/capstan/internal/base/secret"
)

// One server starts plain with two raw disks, is converted, reboots with its disks under other names,
// and retires one. `make kernel-test` runs this on a kernel that has dm-crypt.
func TestRawDisksAreEncryptedWithLUKS(t *testing.T) {
	harness.Need(t, "cryptsetup")
	if err := luks.Check(); err != nil {
		t.Skip(err)
	}
	images := []string{diskImage(t, 100), diskImage(t, 100)}
	first, detachFirst := attachDisk(t, images[0])
	second, detachSecond := attachDisk(t, images[1])
	h := harness.NewLAN(t).Add("node1")
	h.Must("mkdir var && mkfs.ext4 -q -O encrypt -E lazy_itable_init,lazy_journal_init disk.img 1G && mount -o loop,noinit_itable disk.img var")
	stop := func() {
		for pid := range h.Processes() {
			if err := syscall.Kill(pid, syscall.SIGKILL); err != syscall.ESRCH {
				must(t, err)
			}
		}
		awaitSuccess(t, h, "umount var")
		// A reboot would end the mappings too.
		awaitSuccess(t, h, fmt.Sprintf("for m in $(lsblk -nlo NAME %s %s | grep capstan-); do cryptsetup close $m || exit; done", first, second))
	}
	defer func() { stop() }()
	start := func(flags string, osds int) {
		h.Must("capstan server --dir " + stateDir + " " + flags + " &")
		awaitSuccess(t, h, fmt.Sprintf("capstan server ls | grep -E 'true +[0-9,]+ +%d '", osds))
	}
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
	awaitSuccess(t, h, "capstan encryption status | grep -E 'osd.1 +"+second+" +luks2'")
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
	awaitSuccess(t, h, "grep 'destroyed the key of the retired osd.1' log")
	wantAnswer(t, h, "capstan osd wipe "+second, "is blank")
}
