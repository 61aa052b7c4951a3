package shares_test

import (
	"math"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/app/s3/store"
	"github.com/capstan-fs/capstan/internal/app/shares"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func TestMain(m *testing.M) { clustertest.Main(m) }

func errorOf[T any](_ T, err error) error { return err }

func TestEachProblemIsFoundAndEnds(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to change /volumes and /.s3 through a mount")
	}
	env, root := clustertest.Admin(t), clustertest.Root(t)
	must := func(errs ...error) {
		t.Helper()
		for _, err := range errs {
			treetest.Must(t, err)
		}
	}
	expect := func(words ...string) {
		t.Helper()
		h := &health.Report{Status: "ok"}
		shares.Check(t.Context(), env, h)
		lacks := func(word string) bool { return !strings.Contains(h.Text(), word) }
		if h.Note != "" || slices.ContainsFunc(words, lacks) || h.Exit() != min(len(words), 1) {
			t.Fatalf("want %q, got %s", words, h.Text())
		}
	}
	expect()

	session, volumes := clustertest.Session(t, env), volume.NewManager(env)
	objects, err := store.New(session, zerolog.Nop())
	must(err, os.Mkdir(root+"/set", 0o755), errorOf(volumes.Adopt(t.Context(), "claimed", "/set", false)), volumes.Close())
	must(errorOf(objects.Registry.AddBucket("served", "/set")), errorOf(objects.Registry.AddBucket("whole", "/")))
	expect()
	must(os.Rename(root+"/set", root+"/moved"))
	expect("VOLUME_UNUSABLE", "adopted volume claimed: its directory is no longer at", "BUCKET_UNUSABLE", "bucket served: its directory is gone")
	must(os.Symlink("moved", root+"/set"))
	expect("bucket served: its path has a symbolic link")
	must(os.Remove(root+"/set"), os.Rename(root+"/moved", root+"/set"), os.Chmod(root+"/.s3", 0o755))
	expect("BUCKET_UNUSABLE", "must belong to root")
	must(os.Chmod(root+"/.s3", 0o700))

	clone := root + volume.ClonePath("copy")
	must(os.MkdirAll(clone+"/attempt", 0o700))
	must(session.Do("clone", func(c *vfs.Call) error { // the kernel keeps locks of directories to itself
		dir, err := c.ResolveDir(volume.ClonePath("copy"))
		must(err)
		maker, err := c.Client.Open(c.K, dir.Ino, syscall.O_RDONLY, false)
		must(err)
		defer c.Client.Release(maker)
		lock := wire.FileLock{Type: wire.LockWrite, Flock: true, Owner: 1, End: math.MaxInt64}
		must(c.Client.Setlk(c.K, maker, lock))
		expect()
		lock.Type = wire.LockUnlock
		return c.Client.Setlk(c.K, maker, lock)
	}))
	expect("CLONE_LEFT", "clone copy: it was interrupted")
	must(os.RemoveAll(clone))

	bucket, err := objects.Open("served", perm.Assumed(0, 0))
	must(err)
	defer bucket.Close()
	for range 3 {
		must(errorOf(bucket.BeginUpload("key", store.Meta{}, nil, store.Checksum{})))
	}
	expect()
	for limit, overdue := range map[int]int{1: 1, 10: 3} {
		var s shares.Survey
		must(shares.Fill(&s, t.Context(), session, time.Now().Add(2*registry.UploadLifetime), limit))
		w := s.Warnings()
		if s.Uploads.Unfinished != 3 || s.Uploads.Overdue != overdue || s.Volumes != 1 || s.Buckets != 2 ||
			s.Partial != (limit == 1) || len(s.Shares) != 1+min(limit, 2) || len(w) != 1 || w[0].Code != "UPLOADS_LEFT" {
			t.Errorf("two weeks later, with the limit %d: %+v, %+v", limit, s, w)
		}
	}
}
