package erasure

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// convert starts to encode the data pool, to compress it, or both.
func (c *capstan) convert(encodes, compresses bool) {
	if encodes {
		c.Run("pool", "set", "data", "ec", "4+2")
	}
	if compresses {
		c.Run("pool", "set", "data", "compress", "on")
	}
	c.Run("config", "set", "ec_after", restTime.String())
	c.coded = encodes || compresses
}

func (c *capstan) osdPid(osd int) int { return c.Pid(fmt.Sprint("osd.", osd)) }

// startReplicatedCeph leaves BlueStore's other settings for compression at their defaults.
func startReplicatedCeph(w rig.Workspace, disks string, compresses bool) *ceph {
	rig.Must(errors.Join(os.Setenv("CEPH_ARGS", "--osd_data="+disks+"/$id"), os.Setenv("OSDS", fmt.Sprint(osds))))
	c := &ceph{Peer: rig.NewPeer("ceph", w.Path(fmt.Sprint("ceph-", compresses)))}
	for osd := range osds {
		c.up = append(c.up, osd)
	}
	c.Up()
	c.run("balancer off")
	if compresses {
		c.run("osd pool set data compression_algorithm zstd")
		c.run("osd pool set data compression_mode aggressive")
	}
	c.awaitActive()
	return c
}

func (c *ceph) osdPid(osd int) int {
	return rig.Get(strconv.Atoi(strings.TrimSpace(rig.Read(fmt.Sprint(c.Dir, "/pids/osd.", osd)))))
}
