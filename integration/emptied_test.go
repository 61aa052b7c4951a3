package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// holdings is what a cluster keeps for its users.
type holdings struct {
	Objects  []string
	Checked  fsck.Sum
	Subtrees int
	Keys     string
}

// objectNames lists the objects of all pools, but for the journals, the snapshot table and the ranks' own
// directories, whose number is fixed.
func objectNames(t *testing.T, c *harness.Cluster, mons *monc.Client) (names []string) {
	m := mons.OSDMap()
	self := msgr.Peer{Instance: wire.Instance{Kind: wire.KindTool, Nonce: 4713}, Cluster: m.Cluster}
	for _, pg := range m.PGIDs() {
		caller, err := msgr.DialCaller(t.Context(), c.Network(), m.OSDs[m.PGs[pg].Primary].Addr, self, nil)
		must(t, err)
		reply, _, err := caller.Call(t.Context(), &wire.PGList{PG: pg, Max: 4096})
		caller.Close()
		must(t, err)
		listed, ok := reply.(*wire.PGListed)
		if !ok || listed.Errno != 0 {
			t.Fatalf("the listing of pg %v is %+v", pg, reply)
		}
		for _, o := range listed.Objects {
			first, _, _ := strings.Cut(o.Name, ".")
			ino, err := strconv.ParseUint(first, 16, 64)
			if first != "journal" && first != "snapshots" && (err != nil || wire.Ino(ino) >= wire.FirstFreeIno) {
				names = append(names, o.Name)
			}
		}
	}
	slices.Sort(names)
	return names
}

// Whatever stays behind each job adds up on a cluster that runs for years.
func TestDeletingEverythingRestoresTheStart(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	c := snapCluster(t, harness.Args("--ranks", "2", "--standbys", "0", "--osds", "1", "--pool-size", "1", "--mds-dir-split", "100"))
	mnt, reader := c.Mount(), c.Mount()
	awaitHolders(t, c, 2, 0)
	c.AwaitClean()
	mons, _, _ := dialPool(t, c, "meta")
	sh(t, mnt, "mkdir -p ferry volumes; touch ferry/file")
	inventory := func() holdings {
		// An export makes its rank store all directories, and trim its journal.
		for _, rank := range []string{"1", "0"} {
			must(t, setPin(mnt+"/ferry", rank))
		}
		var report struct {
			Checked fsck.Sum `json:"looked_at"`
		}
		must(t, json.Unmarshal([]byte(c.Must("fsck", "--json")), &report))
		return holdings{objectNames(t, c, mons), report.Checked, strings.Count(c.Must("fs", "subtrees"), "\n"), c.Must("auth", "ls")}
	}
	start := inventory()

	sh(t, mnt, "mkdir out many pinned; setfattr -n ceph.dir.pin -v 1 pinned; touch many/{1..300}")
	for job := range 3 {
		host := c.Mount()
		sh(t, host, fmt.Sprintf("mkdir pinned/%[1]d; cd pinned/%[1]d\n%s\nln big ../../out/link%[1]d; mv ../%[1]d ../../out", job, snapSample))
		c.Unmount(host)
	}
	snapshot := takeSnapshot(t, mnt+"/out", "s")
	c.Must("snap", "clone", snapshot+"/0", mnt+"/clone")
	sh(t, mnt+"/out/0", snapChanges)
	sh(t, reader, "cat out/.snap/s/1/big out/2/d/e/mid >/dev/null; test ! -e out/2/d/absent; ls many >/dev/null")
	c.Must("volume", "create", "v", "--size", "1GiB")
	c.Must("volume", "key", "v", "--out", t.TempDir()+"/v.conf")
	sh(t, mnt, "seq 90000 >volumes/v/file")

	c.Must("volume", "rm", "v")
	must(t, os.Remove(snapshot))
	sh(t, mnt, "rm -r out many pinned clone")
	testkit.Await(t, "the state of the start", func() error {
		if now := inventory(); fmt.Sprint(now) != fmt.Sprint(start) {
			return fmt.Errorf("the cluster has\n%+v\nand had at its start\n%+v", now, start)
		}
		return nil
	})
}
