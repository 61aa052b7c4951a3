package server

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit"
)

func TestClosedClientsLeaveNoDedupRecords(t *testing.T) {
	c := newCluster(t, 3)
	stays, maps := c.client(1)
	write(t, stays, "o", []byte("x"))
	testkit.Await(t, "all PGs have their members", func() bool { return full(maps.OSDMap()) })
	remembered := func() (n int) {
		for _, d := range c.osds {
			for _, s := range d.Query() {
				n += s.DedupClients
			}
		}
		return n
	}
	retired := 0
	for i := range uint32(10) {
		before := remembered()
		o, _ := c.client(2 + i)
		write(t, o, fmt.Sprint("o", i), []byte("x"))
		o.Close()
		if o.Stats().Resent > 0 {
			continue // a change of interval has left it with possible duplicates
		}
		testkit.Await(t, "the record is gone", func() bool { return remembered() <= before })
		retired++
	}
	if retired == 0 || remembered() < 3 {
		t.Errorf("%d clients retired, %d records left", retired, remembered())
	}
}
