package integration

import (
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func refusesFor(t *testing.T, c *harness.Cluster, reason string, args ...string) {
	t.Helper()
	if out, err := c.Run(args...); err == nil || !strings.Contains(out, reason) {
		t.Errorf("capstan %q should fail with %q: %v: %s", args, reason, err, out)
	}
}

func TestAUserWhoTakesTheNameOfRecordsGainsNothing(t *testing.T) {
	c := harness.Up(t, harness.Secure())
	mnt := c.Mount()
	sh(t, mnt, `mkdir -m 700 .csi .csi/claims .s3 .purges volumes data; touch .csi/a .s3/b .purges/c data/d
		ln -s '{"namespace":"other","name":"mine"}' .csi/claims/web; ln -s capstan-volume:damaged volumes/forged
		chown -hR 4100 .csi .s3 .purges volumes; sync -f .`)
	const reason = "belongs to uid 4100"
	refusesFor(t, c, reason, "volume", "create", "web", "--size", "1G")
	refusesFor(t, c, reason, "volume", "adopt", "web", "/data")
	refusesFor(t, c, reason, "volume", "ls")
	refusesFor(t, c, reason, "s3", "bucket", "ls")
	refusesFor(t, c, reason, "purge", "--direct", "/data", "--unused=1d", "--apply", "--record=nightly")
	for _, name := range []string{"/.csi", "/.s3", "/.purges", "/volumes"} {
		refusesFor(t, c, `"`+name+`" `+reason, "health")
	}
	// The user's files are not exempt, and the damaged record does not stop the purge.
	says(t, c, []string{"deleted 6 of 6 files"}, "purge", "--direct", "/", "--unused=1ms", "--apply")

	sh(t, mnt, `rmdir volumes; ln -s '{"namespace":"other","name":"mine"}' .csi/claims/web; chown -h 4100 .csi/claims/web; sync -f .`)
	c.Must("volume", "create", "web", "--size", "1G")
	refusesFor(t, c, reason, "volume", "pvs")
	sh(t, mnt, "chown 0 .csi .csi/claims; sync -f .")
	refusesFor(t, c, `"/.csi/claims/web" `+reason, "volume", "pvs")
}

func TestAClaimGoesWithItsVolume(t *testing.T) {
	c := harness.Up(t, harness.Secure())
	mnt := c.Mount()
	claim := func(volume string) {
		sh(t, mnt, `ln -s '{"namespace":"team","name":"data"}' .csi/claims/`+volume+"; sync -f .")
	}
	sh(t, mnt, "mkdir -m 700 .csi .csi/claims data")
	c.Must("volume", "create", "web", "--size", "1G")
	claim("web")
	c.Must("volume", "create", "web", "--size", "1G")
	says(t, c, []string{`"team"`}, "volume", "pvs")
	c.Must("volume", "rm", "web")
	sh(t, mnt, "test ! -L .csi/claims/web")

	// Version 0.6.0 has left such claims.
	claim("web")
	claim("set")
	c.Must("volume", "create", "web", "--size", "1G")
	c.Must("volume", "adopt", "set", "/data")
	if out := c.Must("volume", "pvs"); strings.Contains(out, `"team"`) {
		t.Errorf("a new volume has the claim of a removed one: %s", out)
	}
}

func TestCommandsLeaveCapstansOwnRecordsAlone(t *testing.T) {
	c := harness.Up(t, harness.Secure())
	mnt, source := c.Mount(), t.TempDir()
	sh(t, mnt, "mkdir -m 700 .csi .csi/attached .s3 .s3/keys .purges data; touch .s3/keys/revoked data/old; sync -f .")
	c.Must("volume", "adopt", "early", "/data")
	sh(t, mnt, "mkdir .snap/before; rm .s3/keys/revoked data/old; mkdir .csi/attached/web; touch .s3/keys/new; sync -f .")
	c.Must("volume", "adopt", "late", "/data")
	const intact = "test ! -e .s3/keys/revoked; ls -d .s3/keys/new .csi/attached/web .purges volumes/early volumes/late"

	const reason = "own records"
	for _, tree := range []string{"/.csi", "/.s3/keys", "/.purges"} {
		refusesFor(t, c, reason, "volume", "adopt", "secrets", tree)
		refusesFor(t, c, reason, "s3", "bucket", "add", "secrets", tree)
		refusesFor(t, c, reason, "snap", "rmtree", mnt+tree, "--yes")
		refusesFor(t, c, reason, "snap", "clone", mnt+"/.snap/before/data", mnt+tree+"/clone")
	}
	refusesFor(t, c, reason, "snap", "rmtree", mnt+"/volumes", "--yes")

	c.Must("undelete", mnt)
	sh(t, mnt, intact+" data/old; rm data/old")

	if out := c.Must("snap", "restore", mnt+"/.snap/before", "--dry-run"); !strings.Contains(out, "data/old") ||
		strings.Contains(out, ".s3") || strings.Contains(out, "late") {
		t.Errorf("the dry run of a restore lists: %s", out)
	}
	c.Must("snap", "restore", mnt+"/.snap/before")
	sh(t, mnt, intact+" data/old")

	sh(t, source, "mkdir .csi data; touch .csi/planted; chown -R 4100 .csi")
	refusesFor(t, c, "would delete a volume", "copy", t.TempDir(), mnt, "--delete")
	says(t, c, []string{`".csi" was not copied`}, "copy", source, mnt, "--delete", "--verify")
	sh(t, mnt, intact+"; test ! -e data/old; test ! -e .csi/planted; test -O .csi")

	c.Must("volume", "create", "web", "--size", "1G")
	refusesFor(t, c, "capstan volume rm web", "copy", source, mnt, "--delete")
	says(t, c, []string{"no longer the volume web"}, "quota", "rm", mnt+"/volumes/web")
	says(t, c, []string{"capstan volume rm web"}, "snap", "rmtree", mnt+"/volumes/web", "--yes")

	// The records of another cluster are copied, and a restore that names records is meant for them.
	sh(t, source, "mkdir -m 700 .purges; touch .purges/copied")
	c.Must("copy", source, mnt)
	c.Must("snap", "restore", mnt+"/.snap/before/.s3")
	sh(t, mnt, "ls .purges/copied .s3/keys/revoked")
}

func TestOnlyVolumeRmRemovesAVolume(t *testing.T) {
	s := newSlipShell(t, harness.Up(t, harness.Secure()))
	s.must(`cd $M; mkdir -p old/set; touch old/set/f; capstan volume create again --size 1G
		touch volumes/again/former; mkdir .snap/monday
		capstan volume rm again; capstan volume create again --size 1G; touch volumes/again/f
		mv old proj; capstan volume adopt train /proj/set; capstan volume create web --size 1G
		capstan volume key web --out $T/web.conf; touch volumes/web/f proj/junk; capstan sync .`)
	const intact = "; cd $M; ls volumes/web/f proj/set/f"
	s.shows("! capstan snap rmtree $M/proj --yes"+intact, "capstan volume rm train")
	s.shows("! capstan snap rmtree $M/volumes/web --yes"+intact, "capstan volume rm web")
	s.shows("capstan snap restore $M/.snap/monday --dry-run", "junk", "!volumes/web", "!volumes/again", "!->")
	s.shows("capstan snap restore $M/.snap/monday"+intact+" old/set/f volumes/again/f; test ! -e proj/junk -a ! -e volumes/again/former",
		"volume train", "volume web", "volume again")

	// Nothing guards against rm, so the next volume of the name must not inherit the key.
	s.must(`rm -r $M/volumes/web; capstan sync $M; capstan volume create web --size 1G; capstan volume key web --out $T/new.conf
		if cmp -s $T/web.conf $T/new.conf; then exit 1; fi`)
}

func TestARestoreKnowsAVolumeThatItHasMadeAnew(t *testing.T) {
	s := newSlipShell(t, harness.Up(t))
	s.must(`cd $M; capstan volume create db --size 1G; echo row >volumes/db/f; mkdir .snap/first; capstan volume rm db
		capstan snap restore .snap/first; mkdir .snap/second`)
	for _, snapshot := range []string{"first", "second", "first"} {
		s.shows("cd $M; rm volumes/db/f; capstan snap restore .snap/"+snapshot+"; cat volumes/db/f", "row", "!stays")
	}
}

func TestAVolumeThatIsBroughtBackStaysWhole(t *testing.T) {
	s := newSlipShell(t, harness.Up(t))
	s.must(`cd $M; for v in db named undeleted taken; do capstan volume create $v --size 1G; echo row >volumes/$v/f; done
		for d in $(seq 10); do mkdir volumes/db/$d; (cd volumes/db/$d; touch $(seq 30)); done
		mkdir .snap/s; for v in named undeleted taken; do capstan volume rm $v; done
		capstan volume create taken --size 1G; capstan undelete volumes/undeleted`)
	s.shows("cd $M; ! capstan undelete volumes/taken; test ! -e volumes/taken/f", "a later volume")

	s.must(`cd $M; capstan snap restore .snap/s/volumes/named; echo damaged | tee volumes/named/f volumes/undeleted/f
		capstan volume rm db; capstan snap restore .snap/s`)
	testkit.Await(t, "the removed volumes are gone", func() error {
		_, err := s.run("! ls -A $M/volumes | grep removed")
		return err
	})
	s.must(`cd $M; for v in db named undeleted; do diff -r .snap/s/volumes/$v volumes/$v; done`)
}

func TestRemovalsKnowAVolumeByItsDirectory(t *testing.T) {
	s := newSlipShell(t, harness.Up(t))
	s.must(`cd $M; mkdir -p ann/set bob/proj/set volumes/plain $T/empty $T/bind; touch ann/set/f bob/proj/set/f
		mkdir ann/set/.snap/v1; capstan sync .
		capstan volume adopt release /ann/set/.snap/v1 --ro; capstan volume adopt train /bob/proj/set`)
	s.shows("capstan copy --delete $T/empty $M/volumes; test ! -e $M/volumes/plain", "!volume rm") // it has no quota
	for name, c := range map[string][]string{
		"snapshot": {"! capstan snap rmtree $M/ann --yes; ls $M/ann/set/f; mv $M/ann $M/anna; " +
			"! capstan snap rmtree $M/anna --yes; ls $M/anna/set/.snap/v1/f", "capstan volume rm release"},
		"bind mount": {"mount --bind $M/bob $T/bind; trap 'umount $T/bind' EXIT; " +
			"! capstan snap rmtree $T/bind/proj --yes; ls $M/bob/proj/set/f", "capstan volume rm train"},
		"renamed": {"mkdir -p $M/eve/set; capstan volume adopt moved /eve/set; mv $M/eve $M/eva; " +
			"! capstan snap rmtree $M/eva --yes; ! capstan copy --delete $T/empty $M/eva; ls -d $M/eva/set", "capstan volume rm moved"},
		"record": {"mkdir $T/links; ln -s /srv $T/links/train; touch $T/train; ! capstan copy $T/links $M/volumes; " +
			"! capstan copy $T/train $M/volumes; capstan volume ls", "/bob/proj/set"},
		"snapshot of a volume": {"capstan volume create web --size 1G; mkdir $M/volumes/web/.snap/v1; " +
			"capstan volume adopt v1 /volumes/web/.snap/v1; ! capstan volume rm web; capstan volume rm v1; capstan volume rm web",
			"capstan volume rm v1"},
	} {
		t.Run(name, func(t *testing.T) { slipShell{t, s.env}.shows(c[0], c[1]) })
	}
}

func TestNoRemovalEntersABindMount(t *testing.T) {
	c := harness.Up(t)
	mnt := c.Mount()
	sh(t, mnt, "mkdir project shared; touch shared/kept; mkdir project/.snap/before project/data")
	must(t, unix.Mount(mnt+"/shared", mnt+"/project/data", "", unix.MS_BIND, ""))
	defer func() { must(t, unix.Unmount(mnt+"/project/data", 0)) }()
	for _, command := range [][]string{
		{"copy", "--delete", t.TempDir(), mnt + "/project"},
		{"snap", "restore", mnt + "/project/.snap/before"},
		{"snap", "rmtree", mnt + "/project", "--yes"},
	} {
		refusesFor(t, c, "is mounted here", command...)
		sh(t, mnt, "test -e shared/kept")
	}
}

func TestNoRestoreOrMirrorWritesIntoAnotherMount(t *testing.T) {
	c := harness.Up(t)
	mnt := c.Mount()
	sh(t, mnt, `mkdir -p source/data project/data shared; echo old | tee source/data/f >project/data/f; echo new >shared/f
		mkdir project/.snap/before; rm project/data/f`)
	must(t, unix.Mount(mnt+"/shared", mnt+"/project/data", "", unix.MS_BIND, ""))
	defer func() { must(t, unix.Unmount(mnt+"/project/data", 0)) }()
	for _, command := range [][]string{
		{"snap", "restore", mnt + "/project/.snap/before"},
		{"mirror", "--overwrite", mnt + "/source", mnt + "/project"},
	} {
		refusesFor(t, c, "is mounted here", command...)
		sh(t, mnt, "grep -qx new shared/f")
	}
}

func TestNoRollbackMovesOrDeletesInAnotherMount(t *testing.T) {
	c := harness.Up(t)
	mnt := c.Mount()
	sh(t, mnt, `mkdir -p project/data/before bare/data shared; echo old | tee project/data/before/f >project/file
		mkdir project/.snap/s; mv project/data/before project/data/after; echo newer >project/file
		mkdir shared/after; echo new >shared/after/f; cp -p project/file single; cp -p single bare/file`)
	for from, to := range map[string]string{"/shared": "/project/data", "/single": "/project/file"} {
		must(t, unix.Mount(mnt+from, mnt+to, "", unix.MS_BIND, ""))
		t.Cleanup(func() { must(t, unix.Unmount(mnt+to, 0)) })
	}
	for _, command := range [][]string{
		{"snap", "restore", mnt + "/project/.snap/s"},
		{"snap", "restore", mnt + "/project/.snap/s/data"},
		{"snap", "restore", "--no-backup", mnt + "/project/.snap/s"},
		{"copy", "--delete", mnt + "/project/.snap/s", mnt + "/project"},
		{"copy", "--delete", mnt + "/project/.snap/s/data", mnt + "/project/data"},
		{"copy", "--delete", mnt + "/bare", mnt + "/project"},
	} {
		refusesFor(t, c, "is mounted", command...)
		sh(t, mnt, `grep -qx new shared/after/f; test "$(ls -A shared)" = after; grep -qx newer single`)
	}
	refusesFor(t, c, "is a bind mount of", "purge", mnt, "--unused", "1s", "--exclude", mnt+"/project", "--apply")
	refusesFor(t, c, "is a bind mount of", "purge", "--direct", "/", "--unused", "1s", "--exclude", "/project/data/*", "--apply")
	sh(t, mnt, "grep -qx new shared/after/f")
}

func TestAPurgeDoesNotGuessWhatASilentMountShows(t *testing.T) {
	c := harness.Up(t)
	mnt := c.Mount()
	sh(t, mnt, "mkdir -p scratch/sets/genome project/genome; echo 1 >scratch/sets/genome/f; sync -f .")
	others := c.MountPIDs()
	sets := c.Mount("--subdir", "/scratch/sets")
	pids := slices.DeleteFunc(c.MountPIDs(), func(pid int) bool { return slices.Contains(others, pid) })
	if len(pids) != 1 {
		t.Fatalf("the new mount has the processes %v", pids)
	}
	must(t, unix.Mount(sets, mnt+"/project", "", unix.MS_BIND, ""))
	purge := []string{"purge", "--direct", "/scratch", "--unused", "1s", "--apply", "--exclude"}
	must(t, unix.Kill(pids[0], unix.SIGSTOP))
	refusesFor(t, c, "a mount does not answer", append(purge, "/project/genome")...)
	must(t, unix.Kill(pids[0], unix.SIGKILL))
	refusesFor(t, c, "a mount does not answer", append(purge, "/project/genome")...)
	c.Must(append(purge, "/scratch/sets")...) // this exclusion cannot lead through the dead mount
	must(t, unix.Unmount(mnt+"/project", 0))
	sh(t, mnt, "test -f scratch/sets/genome/f")
}

func TestACopyAboveAMountKeepsItsRecordsAndOddNames(t *testing.T) {
	c := harness.Up(t)
	mnt, local := c.Mount(), t.TempDir()
	const latin1 = "M\xfcller"
	sh(t, mnt, "mkdir shared; touch shared/f; mkdir -m 700 .s3")
	sh(t, local, `mkdir -p {backup,site}/{fs,"$1"} backup/fs/shared; touch backup/fs/shared/f`, latin1)
	for from, to := range map[string]string{mnt: "/site/fs", mnt + "/shared": "/site/" + latin1} {
		must(t, unix.Mount(from, local+to, "", unix.MS_BIND, ""))
		t.Cleanup(func() { must(t, unix.Unmount(local+to, 0)) })
	}
	refusesFor(t, c, "has volumes or records", "copy", "--delete", local+"/backup", local+"/site")
	sh(t, mnt, "test -d .s3; test -f shared/f")

	sh(t, local, "mkdir backup/fs/.s3; touch backup/fs/.s3/forged")
	refusesFor(t, c, "has volumes or records", "copy", local+"/backup", local+"/site")
	sh(t, mnt, "test ! -e .s3/forged; mkdir shared/lab; mkdir -m 700 shared/lab/.s3; touch shared/lab/.s3/key")
	c.Must("copy", "--delete", "--exclude", "/fs", local+"/backup/.", local+"/site")
	refusesFor(t, c, "own records", "copy", "--delete", local+"/backup/fs/shared", mnt+"/shared/lab/.s3")
	sh(t, mnt, "test -f shared/lab/.s3/key")
}

func TestRollbacksKeepTheRecordsOfAGatewayBelowTheirTop(t *testing.T) {
	c := harness.Up(t)
	mnt := c.Mount()
	sh(t, mnt, `mkdir -p project/lab other/lab; mkdir -m 700 project/lab/.s3; touch project/lab/.s3/revoked
		mkdir project/.snap/s; mv project/lab/.s3/revoked project/lab/.s3/newer; touch project/lab/file`)
	for _, command := range [][]string{
		{"snap", "restore", mnt + "/project/.snap/s"},
		{"copy", "--delete", mnt + "/other", mnt + "/project"},
	} {
		c.Must(command...)
		sh(t, mnt, `test "$(ls project/lab/.s3)" = newer; test ! -e project/lab/file`)
	}
	for _, command := range [][]string{{"snap", "restore", mnt + "/project/.snap/s"}, {"undelete", mnt + "/project"}} {
		sh(t, mnt, "rm -r project/lab; rmdir project/.snap/before-restore-*")
		if out, err := c.Run(command...); err != nil || !strings.Contains(out, "lab/.s3 is not restored") {
			t.Errorf("capstan %q: %v: %s", command, err, out)
		}
		sh(t, mnt, "test -d project/lab; test ! -e project/lab/.s3/revoked")
	}
}
