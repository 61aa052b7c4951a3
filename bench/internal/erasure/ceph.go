package erasure

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

type ceph struct {
	rig.Peer
	up []int
}

func startCeph(w rig.Workspace, disks string) *ceph {
	rig.Must(errors.Join(os.Setenv("CEPH_ARGS", "--osd_data="+disks+"/$id"), os.Setenv("OSDS", fmt.Sprint(osds))))
	c := &ceph{Peer: rig.NewPeer("ceph", w.Path("ceph"))}
	for osd := range osds {
		c.up = append(c.up, osd)
	}
	c.Up()
	for _, command := range []string{
		"balancer off",
		"osd erasure-code-profile set coded k=4 m=2 crush-failure-domain=osd",
		"osd pool create coded 64 64 erasure coded",
		"osd pool set coded allow_ec_overwrites true",
		"fs add_data_pool bench coded",
		// With the defaults, PGs stop when they have lost two OSDs.
		"osd pool set coded min_size 4",
		"osd pool set data min_size 1",
		"osd pool set meta min_size 1",
	} {
		c.run(command)
	}
	c.awaitActive()
	rig.Must(os.NewSyscallError("set the layout", unix.Setxattr(c.mount(), "ceph.dir.layout.pool", []byte("coded"), 0)))
	return c
}

func (c *ceph) run(command string) string {
	return rig.Run(append([]string{"ceph", "-c", c.Dir + "/ceph.conf"}, strings.Fields(command)...)...)
}

var notServing = regexp.MustCompile(`unknown|creating|peering|activating|stale|laggy|\+wait|down|incomplete`)

func (c *ceph) awaitActive() {
	rig.Await(patience, func() error {
		if pgs := c.run("pg stat"); notServing.MatchString(pgs) {
			return fmt.Errorf("not all of Ceph's PGs are active: %s", pgs)
		}
		return nil
	})
}

func (c *ceph) mount() string {
	rig.Run(c.Script, "remount", c.Dir)
	return c.Dir + "/mnt-a"
}

func (c *ceph) dropCaches() {
	inParallel(len(c.up), func(i int) { c.run(fmt.Sprintf("tell osd.%d cache drop", c.up[i])) })
}

// settle has nothing to do, since Ceph encodes each write.
func (c *ceph) settle() {}

func (c *ceph) usedBytes() int64 {
	usage := c.run("osd df -f json")
	kib := rig.Numbers(`"total_kb_used_data":(\d+)`, usage)
	if len(kib) != 1 {
		rig.Failf("ceph osd df has no total: %s", usage)
	}
	return int64(kib[0]) << 10
}

func (c *ceph) kill(osd int) {
	pid := rig.Get(strconv.Atoi(strings.TrimSpace(rig.Read(fmt.Sprint(c.Dir, "/pids/osd.", osd)))))
	rig.Must(unix.Kill(pid, unix.SIGKILL))
	c.up = slices.DeleteFunc(c.up, func(id int) bool { return id == osd })
	c.run(fmt.Sprintf("osd down %d --definitely-dead", osd))
	time.Sleep(failoverTime)
	c.awaitActive()
}

func (c *ceph) markOut(osd int) { c.run(fmt.Sprint("osd out ", osd)) }
