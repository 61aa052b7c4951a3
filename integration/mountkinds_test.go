package integration

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// podOptions are those that the CSI driver gives a volume.
const podOptions = "allow_other,restart,cache_root_acl"

const asUser = "setpriv --reuid 1000 --regid 1000 --clear-groups "

func TestPodsAndSquashedKeysGetDelegations(t *testing.T) {
	need(t, "rsync")
	const files = 200
	c := harness.Up(t, harness.Args("--osds", "1", "--ranks", "1"))
	c.Must("volume", "create", "v", "--size", "1GiB", "--mode", "0777")
	volumeKey := c.Dir + "/volume.conf"
	c.Must("volume", "key", "v", "--out", volumeKey)
	admin := c.Mount()
	sh(t, admin, `chmod 1777 .`)
	local := ext4Dir(t)
	sh(t, local, `chmod 755 .; for d in $(seq 4); do mkdir -p tree/$d; for f in $(seq 50); do seq $f >tree/$d/$f; done; done
		tar cf tree.tar tree`)
	for kind, mnt := range map[string]string{
		"pod":      c.Mount("--conf", volumeKey, "-o", podOptions),
		"squashed": c.Mount("--conf", createKey(c, "squashed", "--root-squash"), "-o", "allow_other"),
	} {
		round := 0
		for _, script := range []string{`tar -C $2 -xf "$1"/tree.tar`, `rsync -a "$1"/tree $2`} {
			testkit.Await(t, kind+": few waits in "+script, func() error { // a strained rank delegates nothing
				round++
				dir, before := fmt.Sprint("run", round), rankWaits(t, c, mnt)
				sh(t, mnt, asUser+`mkdir $2; `+asUser+script, local, dir)
				waits := rankWaits(t, c, mnt) - before
				sh(t, mnt, `diff -r "$1"/tree $2/tree`, local, dir)
				if waits > files/4 {
					return fmt.Errorf("%d waits for %d files", waits, files)
				}
				return nil
			})
		}
	}
}

// A refusal must reach the program, and not become a loss after it has seen success.
func TestASquashedKeyLeavesRootsFilesToTheRank(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	admin := c.Mount()
	sh(t, admin, `install -d -o 1000 -g 1000 home; touch home/roots home/wheel; chown 1000:0 home/wheel`)
	c.Unmount(admin)
	mnt := c.Mount("--conf", createKey(c, "squashed", "--root-squash"), "-o", "allow_other")
	testkit.Await(t, "a delegation", func() bool {
		sh(t, mnt+"/home", asUser+`touch $(seq 20); `+asUser+`rm $(seq 20)`)
		return asyncOps(t, c, mnt) > 0
	})
	inGroupRoot := "setpriv --reuid 1000 --regid 1000 --groups 0 "
	shellIn(t, mnt+"/home", "Operation not permitted", asUser+`touch $(seq 20); `+inGroupRoot+"chgrp 0 20")
	shellIn(t, mnt+"/home", "", asUser+`sh -ec 'touch $(seq 21 40); chmod 2755 wheel; mv roots moved; rm -f moved'
		test $(stat -c %a wheel) = 755; sync -f .`)
}

// The mount leaves a group's member to the kernel's check, but nobody whom root's group or capabilities would admit.
func TestASquashedKeyAdmitsNoUserByRootsRights(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	sh(t, c.Mount(), `touch team wheel acl; chmod 640 *; chown 4200:4300 team acl; chown 4200:0 wheel; setfacl -m g:0:r acl`)
	mnt := c.Mount("--conf", createKey(c, "squashed", "--root-squash"), "-o", "allow_other")
	const user = "setpriv --reuid 1000 --regid 1000 "
	sh(t, mnt, user+"--groups 0,4300 cat team acl")
	for _, reader := range []string{"--groups 0 cat wheel", "--groups 0 cat acl",
		"--clear-groups --inh-caps +dac_override --ambient-caps +dac_override cat team"} {
		shellIn(t, mnt, "Permission denied", user+reader)
	}
}

func TestAsyncOperationsSurviveACrashOfTheMountProcess(t *testing.T) {
	s := newSurvivor(t, "-o", "restart")
	const publish = `cd $1; for i in $(seq $2 $3); do echo $i >new; mv new current; mkdir $i; ln -s current $i/link; done`
	for round := range 2 {
		dir := fmt.Sprint("d", round)
		must(t, os.Mkdir(s.mnt+"/"+dir, 0o755))
		last := 0
		testkit.Await(t, "asynchronous operations", func() bool {
			before := asyncOps(t, s.Cluster, s.mnt)
			sh(t, s.mnt, publish, dir, fmt.Sprint(last+1), fmt.Sprint(last+20))
			last += 20
			return asyncOps(t, s.Cluster, s.mnt) > before
		})
		// The program itself kills the process, before a batch is due.
		old := s.process(t)
		sh(t, s.mnt, publish+`; mkdir end; : >end/a; : >end/b; kill -KILL $4`, dir, fmt.Sprint(last+1), fmt.Sprint(last+5), fmt.Sprint(old.PID))
		s.processAfter(t, old.Generation)
		for _, root := range []string{s.mnt, s.other} {
			sh(t, root+"/"+dir, `test $(cat current) = $1; ls end/a end/b; for i in $(seq $1); do test -L $i/link; done`, fmt.Sprint(last+5))
		}
	}
}

// Only the names in the first directory that root may not search cost a request.
func TestASquashedMountCachesNamesOnBothSidesOfTheBorder(t *testing.T) {
	const stats, file = 1000, "groups/team/d/d/d/d/f"
	c := harness.Up(t, harness.Args("--osds", "1"))
	admin := c.Mount()
	sh(t, admin, `mkdir -p groups/team/d/d/d/d; touch $1; chown -R 4200:4300 groups/team; chmod -R 2770 groups/team`, file)
	mnt := c.Mount("--conf", createKey(c, "squashed", "--root-squash"), "-o", "allow_other")
	memberStats := func(n int) {
		sh(t, mnt, `setpriv --reuid 1000 --regid 1000 --groups 4300 bash -ec "for ((i = 0; i < $2; i++)); do [ -f $1 ]; done"`,
			file, strconv.Itoa(n))
	}
	testkit.Await(t, "at most three requests for a stat", func() error {
		before := mountCounter(t, c, mnt, "mount_requests_total")
		memberStats(stats)
		if n := mountCounter(t, c, mnt, "mount_requests_total") - before; n > 3*stats+stats/2 { // all names are renewed each second
			return fmt.Errorf("%d requests for %d stats", n, stats)
		}
		return nil
	})
	shellIn(t, mnt, "Permission denied", "stat "+file)

	// The border moves down, and then up.
	for _, change := range []string{"chmod 755 groups/team", "chown 4200 groups; chmod 751 groups/team/d; chgrp 4300 groups; chmod 750 groups"} {
		sh(t, admin, change)
		testkit.Await(t, "root is stopped after "+change, func() bool {
			memberStats(1)
			_, err := os.Stat(mnt + "/" + file)
			return errors.Is(err, fs.ErrPermission)
		})
	}
}

func TestTheBorderFollowsACLsAndAJobThatNeverPassesIt(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	admin := c.Mount()
	sh(t, admin, `for home in admitted opened; do
			install -d -m 700 -o 1000 -g 1000 $home $home/private; echo secret >$home/private/f
		done
		setfacl -m u:65534:x admitted`)
	mnt := c.Mount("--conf", createKey(c, "squashed", "--root-squash"), "-o", "allow_other")
	for range 20 {
		sh(t, mnt, asUser+"cat admitted/private/f")
		shellIn(t, mnt, "Permission denied", "cat admitted/private/f")
	}

	// The wait is the time that the threat model allows, and the job keeps the name cached meanwhile.
	job := startInterpreter(t, "/", append(strings.Fields(asUser), "bash")...)
	job("cd "+mnt+"/opened/private && chmod 755 ..", "ok")
	job("SECONDS=0; while ((SECONDS < 4)); do cat f >/dev/null; done", "ok")
	shellIn(t, mnt, "Permission denied", "cat opened/private/f")
}

func TestASquashedRootClonesNoSnapshotOfAUser(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	sh(t, c.Mount(), `chmod 1777 .; install -d -o 1000 -g 1000 home; touch home/f; mkdir home/.snap/s`)
	key := createKey(c, "squashed", "--root-squash", "--snapshots")
	mnt := c.Mount("--conf", key, "-o", "allow_other")
	refuses(t, c, []string{"belongs to user 1000"}, "snap", "clone", "--conf", key, mnt+"/home/.snap/s", mnt+"/clone")
}
