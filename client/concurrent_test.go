package client_test

import (
	"bytes"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/client/fakerank"
	"github.com/capstan-fs/capstan/wire"
)

// Threads work on files of their own and on shared names, while the rank revokes caps and the caches
// evict. Besides the contents, this is for the race detector and the check of the lock order.
func TestThreadsShareOneClient(t *testing.T) {
	rank := fakerank.New()
	c, err := client.New(t.Context(), client.Config{Cluster: rank, DirtyMax: 256 << 10, MaxIdle: 4, DirtyExpire: 20 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	var threads errgroup.Group
	for thread := range 8 {
		threads.Go(func() error {
			for round := range 10 {
				name := fmt.Sprint("f", thread, ".", round)
				if err := useFile(c, rank, name, bytes.Repeat([]byte(name), 20_000)); err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
			}
			return nil
		})
	}
	if err := errors.Join(threads.Wait(), c.Sync(t.Context())); err != nil {
		t.Error(err)
	}
	if st := c.Stats(); st.PeakMemory > 256<<10 || st.Memory != 0 {
		t.Errorf("writes took %d bytes at most, and still take %d", st.PeakMemory, st.Memory)
	}
	if err := c.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

func useFile(c *client.Client, rank *fakerank.Rank, name string, data []byte) error {
	k := &client.Caller{}
	e, f, err := c.Create(k, wire.RootIno, name, 0o644, 0, syscall.O_RDWR)
	if err != nil {
		return err
	}
	defer c.Forget(e.Ino, 1)
	defer c.Release(f)
	if _, err := c.Write(k, f, data, 0, client.WriteFlags{}); err != nil {
		return err
	}
	<-rank.Revoke(e.Ino, caps.FileBuffer)
	rank.Allow(e.Ino)
	got := make([]byte, len(data))
	for off := 0; off < len(got) && err == nil; off += 8192 {
		_, err = c.ReadInto(k, f, got[off:min(off+8192, len(got))], uint64(off))
	}
	if err != nil || !bytes.Equal(got, data) {
		return errors.Join(errors.New("the contents differ"), err)
	}
	dir, err := c.Open(k, wire.RootIno, 0, false)
	if err != nil {
		return err
	}
	defer c.Release(dir)
	rows := c.NewRows(k, dir)
	err = c.Readdir(k, dir, 0, func(row *client.DirEntry) bool {
		if shown, ok := rows.Entry(row); ok {
			c.Forget(shown.Ino, 1)
		}
		return true
	})
	c.Waits()
	return errors.Join(err, c.Fsync(k, f), c.Rename(k, wire.RootIno, name, wire.RootIno, "shared", 0))
}
