package integration

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/capstanfs"
	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/scratch"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// runPurge deletes what is unused since then, and returns the outcomes by path.
func runPurge(t *testing.T, c *harness.Cluster, p *scratch.Purge, path string) map[string]scratch.Outcome {
	t.Helper()
	config, err := conf.Load(c.Conf())
	must(t, err)
	env, err := connect.ToolEnv(config)
	must(t, err)
	session, err := vfs.Connect(t.Context(), env, "test", "")
	must(t, err)
	outcomes, hook := map[string]scratch.Outcome{}, p.OnFile
	p.OnError = func(err error) { t.Error(err) }
	p.OnFile = func(f scratch.File) error {
		outcomes[strings.TrimPrefix(f.Path, path+"/")] = f.Outcome
		if hook != nil {
			return hook(f)
		}
		return nil
	}
	must(t, errors.Join(p.Run(t.Context(), session, scratch.Tree{Path: path}), session.Close(t.Context())))
	return outcomes
}

func TestPurgeSparesWhatIsInUse(t *testing.T) {
	c := harness.Up(t, harness.Args("--ranks", "2", "--session-validity", "3s"))
	a, b := c.Mount("--caps-wanted-delay", "100ms"), c.Mount()
	shellIn(t, a, "", `mkdir -p s/far keep; echo x > keep/f; cd s; ln -s ../keep link; mkfifo fifo
		for f in old idle cached read written chmod locked far/old far/open far/f far/g; do echo x > $f; done
		ln far/f second; ln far/f far/third; ln far/g open-link`)
	must(t, syscall.Setxattr(a+"/s/far", "ceph.dir.pin", []byte("1"), 0))
	harness.Need(t, "chattr")
	shellIn(t, a, "", "chattr +i s/locked")
	for _, name := range []string{"idle", "far/open", "far/g"} {
		f, err := os.OpenFile(a+"/s/"+name, os.O_RDWR|syscall.O_NOATIME, 0)
		must(t, err)
		defer func() { must(t, f.Close()) }()
	}
	shellIn(t, b, "", "cat s/cached s/old; touch -ad 2020-01-01 s/read")
	testkit.Await(t, "the pin has moved", func() bool { return strings.Contains(c.Must("fs", "subtrees"), "/s/far") })
	c.Must("sync", a)
	c.Must("sync", b)

	since := time.Now()
	cached, err := os.OpenFile(b+"/s/cached", os.O_RDONLY|syscall.O_NOATIME, 0) // the rank is not told
	must(t, err)
	defer func() { must(t, cached.Close()) }()
	shellIn(t, b, "", "echo y >> s/written; chmod 600 s/chmod; : > s/new; cat s/read")
	got := runPurge(t, c, &scratch.Purge{Since: since, Apply: true, Jobs: 8}, "s")
	maps.DeleteFunc(got, func(_ string, o scratch.Outcome) bool { return o == scratch.Used }) // or not reported
	want := map[string]scratch.Outcome{
		"old": scratch.Deleted, "link": scratch.Deleted, "far/old": scratch.Deleted,
		"far/f": scratch.Deleted, "second": scratch.Deleted, "far/third": scratch.Deleted,
		"idle": scratch.Open, "cached": scratch.Open, "far/open": scratch.Open,
		"far/g": scratch.Open, "open-link": scratch.Open, "locked": scratch.Protected,
	}
	if !maps.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
	shellIn(t, b, "", `test "$(echo keep/* s/* s/far/*)" = "keep/f s/cached s/chmod s/far s/fifo s/idle s/locked s/new `+
		`s/open-link s/read s/written s/far/g s/far/open"`)
}

func TestPurgeCommand(t *testing.T) {
	c := harness.Up(t, harness.Secure())
	mnt := c.Mount()
	shellIn(t, mnt, "", `mkdir -p s/d other; echo x > "$(printf 's/d/a\n\033b')"; : > other/f; ln -s s link`)
	c.Must("sync", mnt)
	tenant := createKey(c, "tenant", "--path", "/s")
	for want, args := range map[string][]string{
		"--unused 30d":      {mnt + "/s"},
		"must be positive":  {mnt + "/s", "--unused=-1d"},
		"no duration":       {mnt + "/s", "--unused=30"},
		"no symbolic link":  {mnt + "/link/d", "--unused=1ms"},
		"the path without":  {"--direct", "/link/", "--unused=1ms"},
		"not a directory":   {mnt + "/other/f", "--unused=1ms"},
		"is empty":          {"--direct", "", "--unused=1ms"},
		"not on a Capstan":  {t.TempDir(), "--unused=1ms"},
		"outside the path":  {mnt + "/other", "--unused=1ms", "--conf", tenant},
		"of the key, /s":    {"--direct", "/d", "--unused=1ms", "--conf", tenant},
		"/s/../d: it is":    {"--direct", "/s/../d", "--unused=1ms", "--conf", tenant},
		"/: it is outside":  {"--direct", "/", "--unused=1ms", "--conf", tenant},
		"key is read-only":  {mnt + "/s", "--unused=1ms", "--conf", createKey(c, "reader", "--ro")},
		"permission denied": {mnt + "/s", "--unused=1ms", "--conf", createKey(c, "squashed", "--root-squash")},
	} {
		if out, err := c.Run(append([]string{"purge", "--apply"}, args...)...); err == nil || !strings.Contains(out, want) {
			t.Errorf("purge %q: %v: %s\nwant %q", args, err, out, want)
		}
	}
	if out := c.Must("purge", mnt+"/s", "--unused=1ms"); !strings.Contains(out, `/s/d/a\n\x1bb`+"\nwould delete 1 of 1 files") {
		t.Errorf("dry run: %q", out)
	}
	says(t, c, []string{"cut-off: last used before " + time.Now().Format("2006-"), "  /s/d/a", "would delete 1 of 1"},
		"purge", "--direct", "/s/d", "--unused=1ms", "--conf", tenant)
	sub := c.Mount("--subdir", "/s")
	if out := c.Must("purge", sub, "--unused=30d", "--apply"); !strings.Contains(out, "deleted 0 of 1 files") {
		t.Errorf("recent files: %q", out)
	}
	out := strings.Split(strings.TrimSpace(c.Must("purge", sub, "--unused=1ms", "--apply", "--json")), "\n")
	var summary scratch.Summary
	must(t, json.Unmarshal([]byte(out[len(out)-1]), &summary))
	if summary.Totals != (scratch.Totals{Dirs: 2, Files: 1, Deleted: 1, Bytes: 2}) {
		t.Errorf("apply: %q", out)
	}
	shellIn(t, mnt, "", "rmdir s/d; test -e other/f")

	// The mount has yet to report this read when the rank asks it for the cap.
	shellIn(t, mnt, "", "echo x > s/read")
	c.Must("sync", mnt)
	since := time.Now()
	_, err := os.ReadFile(sub + "/read")
	must(t, err)
	runPurge(t, c, &scratch.Purge{Since: since, Apply: true, Jobs: 1}, "s")
	must(t, os.Remove(mnt+"/s/read"))

	// A directory that its owner moves away during the purge is saved.
	fsys := connectLibrary(t, capstanfs.Options{Conf: c.Conf()})
	shellIn(t, mnt, "", "mkdir s/job; touch s/job/1 s/job/2 s/job/3")
	c.Unmount(mnt)
	// The dry run waits until no file is busy. Busy files would be tried again side by side.
	runPurge(t, c, &scratch.Purge{Since: time.Now(), Jobs: 1}, "s")
	moved := sync.OnceValue(func() error { return fsys.Rename("s/job", "saved") })
	runPurge(t, c, &scratch.Purge{Since: time.Now(), Apply: true, Jobs: 1, OnFile: func(scratch.File) error { return moved() }}, "s")
	if left, err := fsys.ReadDir("saved"); len(left) != 2 {
		t.Errorf("the moved directory has %v, %v", left, err)
	}
}

func TestDirectRefusesAPathFromTheWorkingDirectory(t *testing.T) {
	c := harness.Up(t, oneOSD)
	mnt := c.Mount()
	sh(t, mnt, "mkdir -p scratch/home home; touch home/f; sync -f .")
	for dir, paths := range map[string][]string{mnt + "/scratch": {".", "home"}, t.TempDir(): {".", "./home", "scratch/.."}} {
		shell := startInterpreter(t, dir, "env", "CAPSTAN_CONF="+c.Conf(), "bash")
		for _, verb := range []string{"purge --unused 1ms --apply", "migrate --pool data", "audit on", "quota set --files 1"} {
			for _, path := range paths {
				shell(programForUsers(t)+" "+verb+" --direct "+path, "begin the path with a slash")
			}
		}
	}
	says(t, c, []string{"would delete 1 of 1"}, "purge", "--direct", "home", "--unused=1ms")
}

func TestPurgeLeavesCapstansOwnRecords(t *testing.T) {
	c := harness.Up(t, harness.Secure())
	mnt := c.Mount()
	sh(t, mnt, "mkdir -p data/set .csi/nodes volumes/empty; mkdir -m 700 .s3 .s3/keys; touch .csi/nodes/a .s3/keys/b")
	c.Must("volume", "adopt", "set", "/data/set", "--ro")
	c.Must("volume", "create", "claim", "--size", "1G")
	sh(t, mnt, "touch volumes/claim/old; sync -f .")
	says(t, c, []string{"deleted 1 of 1 files"}, "purge", "--direct", "/", "--unused=1ms", "--empty-dirs", "--apply")
	sh(t, mnt, "ls .csi/nodes/a .s3/keys/b volumes/empty volumes/claim; test ! -e volumes/claim/old")
	says(t, c, []string{"set"}, "volume", "ls")
	if out, err := c.Run("purge", mnt+"/.s3/keys", "--unused=1ms", "--apply"); err == nil || !strings.Contains(out, "own records") {
		t.Errorf("a purge among the records: %v: %s", err, out)
	}
}
