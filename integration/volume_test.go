package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/printed"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/wire"
)

func volumeJSON[T any](t *testing.T, c *harness.Cluster, line string) (v T) {
	t.Helper()
	must(t, json.Unmarshal([]byte(c.Must(strings.Fields("volume "+line+" --json")...)), &v))
	return v
}

func TestVolumes(t *testing.T) {
	const mib = 1 << 20
	c := harness.Up(t, harness.Secure(), harness.Args("--ranks", "2"))
	if list := volumeJSON[[]volume.Info](t, c, "ls"); list == nil || len(list) != 0 {
		t.Errorf("a new cluster lists %#v", list)
	}
	mountVolume := func(name string) (mnt, key string) {
		key = filepath.Join(t.TempDir(), "volume.conf")
		c.Must("volume", "create", name, "--size", "4MiB")
		c.Must("volume", "key", name, "--out", key)
		return c.Mount("--conf", key), key
	}
	web, webKey := mountVolume("web")
	again, _ := mountVolume("web")
	db, _ := mountVolume("db")
	whole := c.Mount()

	wantRoom(t, web+"/f", 4*mib)
	failsWith(t, "raising its own quota", unix.Setxattr(web, wire.QuotaBytesXattr, []byte("1G"), 0), syscall.EPERM)
	failsWith(t, "removing its own quota", unix.Removexattr(web, wire.QuotaBytesXattr), syscall.EPERM)
	c.Must("volume", "resize", "web", "--size", "6MiB")
	wantRoom(t, again+"/g", 2*mib)
	if data, err := os.ReadFile(again + "/f"); err != nil || len(data) != 4*mib {
		t.Errorf("the second mount reads %d bytes: %v", len(data), err)
	}
	if v := volumeJSON[volume.Info](t, c, "info web"); v.Size != 6*mib || v.Used != 6*mib || v.Files != 3 {
		t.Errorf("info shows %+v", v)
	}

	t.Run("file limit", func(t *testing.T) {
		for _, step := range []struct {
			line string
			want uint64
		}{
			{"create files --size 1MiB", 16_384},
			{"resize files --size 1GiB", 1 << 18},
			{"create files --size 1GiB", 1 << 18},
			{"resize files --size 128MiB", 1 << 15},
			{"resize files --size 8MiB --max-files 10", 10},
			{"resize files --size 1GiB", 10},
			{"resize files --size 1GiB --max-files 0", 0},
			{"create files --size 1GiB", 0}, // as version 0.2.0 made it
			{"resize files --size 2GiB", 0},
		} {
			if got := volumeJSON[volume.Info](t, c, step.line).MaxFiles; got != step.want {
				t.Errorf("after %q the limit is %d, want %d", step.line, got, step.want)
			}
		}
		c.Must("volume", "rm", "files")
	})
	t.Run("bad input", func(t *testing.T) {
		must(t, os.MkdirAll(whole+"/volumes/plain/data", 0o755))
		for line, want := range map[string]string{
			"create ../etc --size 1G":            "invalid volume name",
			"create x":                           "--size is missing",
			"create x --size 0":                  "invalid volume size",
			"create web --size 1G":               "already exists with a size of 6 MiB",
			"create plain --size 1G":             "has no quota",
			"resize web --size 1MiB":             "cannot shrink below its contents of 6 MiB",
			"resize web --size 1G --max-files 2": "its contents of 3 files",
			"rm plain":                           "volume plain: does not exist",
			"key db --out " + webKey:             "choose another --out",
			"rm db --conf " + webKey:             "role admin",
		} {
			authRefused(t, c, want, strings.Fields("volume "+line)...)
		}
	})
	t.Run("objects of another volume", func(t *testing.T) {
		var st unix.Stat_t
		must(t, errors.Join(os.WriteFile(db+"/secret", []byte("secret"), 0o644), unix.Stat(db+"/secret", &st)))
		h := holdKey(t, webKey)
		for _, ticket := range []*wire.FileTicket{nil, {}} {
			op := &wire.OSDOp{PG: wire.PGID{Pool: h.maps.FSMap().DataPool}, Ticket: ticket,
				Object: wire.DataObject(0, wire.Ino(st.Ino), 0).Name, Ops: []wire.ObjOp{{Kind: wire.ObjRead, Len: 6}}}
			if !h.refusals(t, "osd", op)[0] {
				t.Errorf("the OSD accepts the ticket %v", ticket)
			}
		}
	})
	t.Run("rm", func(t *testing.T) {
		must(t, os.MkdirAll(web+"/a/b"+strings.Repeat("/c", 220), 0o755))
		for i := range 300 {
			must(t, os.Link(web+"/g", fmt.Sprint(web, "/a/b/", i)))
		}
		for _, path := range []string{"/f", "/a/b", ""} {
			_, err := harness.Ask(testkit.TimeLeft(t), harness.Need(t, "chattr"), "+i", web+path)
			must(t, err)
		}
		c.Unmount(web)
		c.Unmount(again)
		c.Must("volume", "rm", "web")
		authRefused(t, c, "revoked", "status", "--conf", webKey)
		if v := volumeJSON[volume.Info](t, c, "create web --size 1G"); v.Used != 0 {
			t.Errorf("the new volume of that name has %d bytes", v.Used)
		}
		testkit.Await(t, "the removed volume", func() error {
			entries, err := os.ReadDir(whole + "/volumes")
			must(t, err)
			if len(entries) != 3 {
				return fmt.Errorf("found %v", entries)
			}
			return nil
		})
		if list := volumeJSON[[]volume.Info](t, c, "ls"); len(list) != 2 || list[0].Name != "db" || list[0].Files != 2 {
			t.Errorf("ls shows %+v", list)
		}
	})
}

func TestVolumesSpreadOverRanks(t *testing.T) {
	count := 40
	if long() {
		count = 1000
	}
	c := harness.Up(t, harness.Secure(), harness.Args("--ranks", "3"), harness.Limit(10*time.Minute))
	cfg, err := conf.Load(c.Conf())
	must(t, err)
	env, err := connect.NewEnv(cfg, zerolog.Nop())
	must(t, err)
	m := volume.NewManager(env)
	defer func() { must(t, m.Close()) }()
	var g errgroup.Group
	g.SetLimit(8)
	for i := range count {
		g.Go(func() error {
			_, err := m.Create(t.Context(), volume.Spec{Name: fmt.Sprint("v", i), Size: 1 << 30})
			return err
		})
	}
	must(t, g.Wait())
	if list, err := m.List(t.Context()); err != nil || len(list) != count {
		t.Fatalf("%d volumes are listed: %v", len(list), err)
	}
	testkit.Await(t, "the shares of the ranks", func() error {
		ranks := resultOf[[]printed.RankSubtrees](t, c, "fs", "subtrees")
		if len(ranks) != 3 || min(len(ranks[1].Subtrees), len(ranks[2].Subtrees)) <= count/4-8 {
			return fmt.Errorf("found %v", ranks)
		}
		return nil
	})
}
