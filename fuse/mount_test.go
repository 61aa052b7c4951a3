package fuse_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/posixtest"
	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/client/fakerank"
	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// mounted is a real mount over a fake rank.
type mounted struct {
	dir  string
	rank *fakerank.Rank
	c    *client.Client
	s    *fuse.Server
}

func TestMain(m *testing.M) { leash.Main(m) }

func mount(t testing.TB, opts ...string) *mounted {
	t.Helper()
	return mountRank(t, fakerank.New(), opts...)
}

func mountRank(t testing.TB, r *fakerank.Rank, opts ...string) *mounted {
	t.Helper()
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs /dev/fuse and root")
	}
	return mountAt(t, r, leash.Dir(t, "mnt"), opts...)
}

func mountAt(t testing.TB, r *fakerank.Rank, dir string, opts ...string) *mounted {
	t.Helper()
	m := &mounted{dir: dir, rank: r}
	log := zerolog.New(zerolog.NewTestWriter(t)).Level(zerolog.WarnLevel)
	ctx, cancel := context.WithTimeout(context.Background(), testkit.TimeLeft(t))
	defer cancel()
	var err error
	if m.c, err = client.New(ctx, client.Config{Cluster: m.rank, Host: t.Name(), Log: log}); err != nil {
		t.Fatal(err)
	}
	if m.s, err = fuse.Mount(ctx, fuse.Config{Client: m.c, Mountpoint: m.dir, Options: opts, Log: log}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if unix.Unmount(m.dir, 0) != nil {
			m.s.Abort() // a file left open by a failed test must not keep this process from ending
		}
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		m.c.Close(ctx)
	})
	return m
}

func (m *mounted) path(name string) string { return filepath.Join(m.dir, name) }

// go-fuse's own list, whole.
func TestPosix(t *testing.T) {
	m := mount(t)
	for name, fn := range posixtest.All {
		t.Run(name, func(t *testing.T) {
			if name == "FcntlFlockLocksFile" {
				t.Skip("expects two descriptors of one process to conflict over a POSIX lock, which they never do; go-fuse skips it too")
			}
			sub := m.path(name)
			if err := os.Mkdir(sub, 0o755); err != nil {
				t.Fatal(err)
			}
			fn(t, sub)
			if err := os.RemoveAll(sub); err != nil {
				t.Error(err)
			}
		})
	}
}
