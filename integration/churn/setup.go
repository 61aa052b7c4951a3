package churn

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/absence"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/integration/leash"
)

const (
	users    = 3
	firstUID = 60001
	ranks    = 2

	// stripedHome is the index of the home whose files are striped over pairs of objects.
	stripedHome = 1

	// objectBytes is small, so that cheap files span objects. Those under 128 KiB are never encoded.
	objectBytes = 256 << 10

	// thinPool has two replicas, so that the loss of two disks loses whole PGs but no metadata.
	thinPool = "thin"
)

// A long revoke_deadline keeps a mount that gets no CPU from being evicted.
var settings = fmt.Sprintf(`object_size = %d
ec_after = "500ms"
revoke_deadline = "2m"
mds_balance_min_load = 1
%s`, objectBytes, absence.Settings)

// fewPGs keeps the pools from growing with the servers. Idle PGs cost CPU time.
const fewPGs = "capstan pool set data pg_num 32 && capstan pool set meta pg_num 8"

// newWorld starts both clusters and their mounts, and creates the empty homes.
func newWorld(t *testing.T, encrypted, compressed bool) *world {
	harness.Need(t, "setpriv")
	harness.Need(t, "setfattr")
	previous := harness.BinaryOf(t, harness.Releases[len(harness.Releases)-1])
	c := site.New(t, site.Options{Disks: true, Ranks: ranks, OSDSize: "128MiB",
		Settings: settings, Founding: fewPGs, Limit: time.Hour, Encrypted: encrypted})
	c.Admin.Must("capstan pool set data ec 2+1")
	c.Admin.Must("capstan pool create " + thinPool + " size=2 pg_num=8 && capstan fs add-data-pool " + thinPool)
	c.AddClient("capstan", "-o allow_other,batch")
	c.AddClient("capstan", "-o allow_other,batch,restart,cache_dir=$PWD/cache,cache_size=64MiB")
	c.AddClient(previous, "-o allow_other,restart")

	local := leash.Dir(t, "churn")
	w := &world{t: t, cluster: c, standby: c.LAN.Add("standby"), program: filepath.Join(local, "capstan"), compressed: compressed}
	if compressed {
		w.setCompression("on")
	}
	w.must(os.Chmod(local, 0o755))
	w.must(os.Chmod(filepath.Dir(c.Admin.Dir), 0o755))
	c.Admin.Must(fmt.Sprintf("install -m 755 %q %s", harness.Binary(t), w.program))
	w.standby.Must("capstan dev up --secure --osds 1 --pg-num-data 2 --pg-num-meta 2 --dir $PWD/var/lib/capstan")
	w.standby.Must("capstan pool create " + thinPool + " size=1 pg_num=2 && capstan fs add-data-pool " + thinPool)
	w.standby.Must("capstan mount -o allow_other --log $PWD/log $PWD/mnt")
	// Whatever the workers leave, the last phase finds an encoded file to lose.
	c.Clients[0].Must("dd if=/dev/urandom of=mnt/at-rest bs=1M count=1 conv=fsync status=none")
	if compressed {
		c.Clients[0].Must("seq 200000 >mnt/text-at-rest")
	}
	w.makeHomes(local)
	w.squashed = c.AddSquashed("-o allow_other")
	w.gateway = startGateway(w)
	c.AwaitHealthy()
	return w
}

func (w *world) makeHomes(local string) {
	c := w.cluster.Clients[0]
	c.Must("mkdir -m 755 mnt/" + homesDir)
	c.Must(fmt.Sprintf("capstan quota set mnt/%s --default-user --bytes 64MiB --files 10000", homesDir))
	for i := range users {
		h := &home{uid: firstUID + i, thin: i == users-1}
		h.model = filepath.Join(local, h.name())
		c.Must(fmt.Sprintf("install -d -m 755 -o %d -g %[1]d mnt/%s %s", h.uid, h.dir(), h.model))
		if i > 0 { // the first is left to the balancer
			c.Must(fmt.Sprintf("setfattr -n ceph.dir.pin -v %d mnt/%s", i%ranks, h.dir()))
		}
		if h.thin {
			c.Must(fmt.Sprintf("setfattr -n ceph.dir.layout.pool -v %s mnt/%s", thinPool, h.dir()))
		}
		if i == stripedHome {
			c.Must(fmt.Sprintf("setfattr -n ceph.dir.layout -v 'stripe_unit=%d stripe_count=2' mnt/%s", objectBytes/4, h.dir()))
		}
		w.must(h.reload())
		w.homes = append(w.homes, h)
	}
}
