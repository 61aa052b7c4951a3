package erasure

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// restTime is longer than the pause between two small writes to one file.
const restTime = 2 * time.Second

type capstan struct {
	rig.Cluster
	coded bool
}

type status struct {
	PGs  struct{ Total, Clean, Stuck, Filling int }
	OSDs []struct {
		Up   bool
		Used int64
	}
	Coding []struct {
		Counted bool
		Bytes   int64
		Waiting int64 `json:"waiting_bytes"`
	}
}

func startCapstan(w rig.Workspace, disks string, osdMiB int) *capstan {
	c := &capstan{Cluster: w.Up("--osds", fmt.Sprint(osds), "--osd-size", fmt.Sprint(osdMiB, "MiB"), "--balance-every", "0")}
	c.MoveOSDs(disks, osds)
	for _, pool := range []string{"meta", "data"} { // some PGs will lose two of their replicas
		c.Run("pool", "set", pool, "min_size", "1")
	}
	time.Sleep(5 * time.Second) // while the PGs move to the OSDs that booted last
	c.await("clean", func(s status) bool { return s.PGs.Clean == s.PGs.Total && s.PGs.Filling == 0 })
	return c
}

func (c *capstan) status() (s status) {
	rig.Must(json.Unmarshal([]byte(c.Run("status", "--json")), &s))
	return s
}

func (c *capstan) await(state string, reached func(status) bool) {
	rig.Await(patience, func() error {
		if s := c.status(); !reached(s) {
			return fmt.Errorf("the cluster is not %s: %+v", state, s)
		}
		return nil
	})
}

// encode starts to convert the data pool.
func (c *capstan) encode() {
	c.Run("config", "set", "ec_after", restTime.String())
	c.Run("pool", "set", "data", "ec", "4+2")
	c.coded = true
}

func (c *capstan) settle() {
	if !c.coded {
		return
	}
	c.Run("config", "set", "ec_after", restTime.String())
	time.Sleep(2 * restTime) // until the OSDs have reported the last writes
	c.await("encoded", func(s status) bool {
		return len(s.Coding) > 0 && s.Coding[0].Counted && s.Coding[0].Bytes > 0 && s.Coding[0].Waiting == 0
	})
	c.Run("config", "unset", "ec_after")
}

func (c *capstan) mount() string { return c.Mount() }

// dropCaches has nothing to do, since the OSDs use the page cache.
func (c *capstan) dropCaches() {}

func (c *capstan) usedBytes() (sum int64) {
	for _, o := range c.status().OSDs {
		sum += o.Used
	}
	return sum
}

func (c *capstan) kill(osd int) {
	c.Dev("kill", fmt.Sprint("osd.", osd))
	c.await("degraded", func(s status) bool { return !s.OSDs[osd].Up && s.PGs.Clean < s.PGs.Total && s.PGs.Stuck == 0 })
	time.Sleep(failoverTime)
}

func (c *capstan) markOut(osd int) { c.Run("osd", "out", fmt.Sprint(osd)) }
