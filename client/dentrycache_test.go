package client

import (
	"fmt"
	"math"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// cachingClient returns a client with n directories under Fs and a call to learn names from.
func cachingClient(n int) (c *Client, cl *call, dirs []*Inode) {
	c = &Client{now: func() int64 { return 1 }}
	s := &session{c: c, valid: math.MaxInt64}
	for range n {
		dirs = append(dirs, &Inode{c: c, at: s, cap: capRec{issued: caps.FileShared}})
	}
	return c, &call{s: s, sent: math.MaxInt64}, dirs
}

const longNameBytes = 250

func longName(i int) string { return fmt.Sprintf("%0*d", longNameBytes, i) }

func TestNegativeEntriesAreBoundedOverAllDirectories(t *testing.T) {
	for _, lease := range []*wire.Lease{nil, {}} {
		for _, n := range []int{6000, 60_000} {
			c, cl, dirs := cachingClient(10)
			for i := range n {
				c.learn(cl, dirs[i%10], longName(i), 0, lease)
			}
			cached := 0
			for _, d := range dirs {
				cached += len(d.dir.names)
			}
			if want := maxNegativeBytes / (dentryBytes + longNameBytes); cached != want {
				t.Errorf("%d of %d missing names are cached, want %d", cached, n, want)
			}
		}
	}
}

func TestChurnLeavesNoEntries(t *testing.T) {
	c, cl, dirs := cachingClient(2)
	own, shared := dirs[0], dirs[1]
	own.dirState().complete = true
	for i := range 1000 {
		c.learn(cl, own, longName(i), 7, nil)
		c.learn(cl, own, longName(i), 0, nil)
		c.learn(cl, shared, longName(i), 7, nil)
		shared.dir.gen++ // another host's unlink revoked Fs
	}
	if _, right := c.mayName(own, longName(0)); right != ByComplete || len(own.dir.names) != 0 {
		t.Errorf("own churn: %d entries, absence known by %q", len(own.dir.names), right)
	}
	if n := c.dentries.positive.Len(); n > 100 || n != len(shared.dir.names) {
		t.Errorf("another host's churn: %d entries, %d listed", len(shared.dir.names), n)
	}
}

func TestEvictedNameIsNotTakenForMissing(t *testing.T) {
	c, cl, dirs := cachingClient(1)
	dirs[0].dirState().complete = true
	for i := range maxPositiveBytes/(dentryBytes+longNameBytes) + 1 {
		c.learn(cl, dirs[0], longName(i), 7, nil)
	}
	if ino, right := c.mayName(dirs[0], longName(0)); right != NoRight {
		t.Errorf("the oldest name leads to %v by %q", ino, right)
	}
}
