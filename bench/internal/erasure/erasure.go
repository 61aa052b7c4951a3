// Package erasure compares a 4+2 pool with three replicas and with Ceph's 4+2 pool. Each gets a new
// cluster on equal emulated disks, which are slow only while something is being measured.
package erasure

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
	"github.com/capstan-fs/capstan/bench/internal/slowdisk"
)

const (
	mib = 1 << 20
	// osds, each a host of its own, leave room to rebuild 4+2 after two have failed.
	osds = 8
	// patience bounds each wait for a cluster.
	patience = 5 * time.Minute
	// failoverTime lets the leases of a killed OSD expire.
	failoverTime = 3 * time.Second

	allPeers = "replicas,4+2,ceph"
	allRows  = "encoding,write,space,read,fsync,fsync-down,read-down,rebuild"
)

// system is a running file system.
type system interface {
	// mount returns a mount that has nothing cached. It lasts until the Scope ends or the next call.
	mount() string
	// dropCaches empties the OSDs' own caches of data.
	dropCaches()
	// settle waits until what has been written has its final form.
	settle()
	usedBytes() int64
	// kill ends an OSD, and waits until the others serve without it.
	kill(osd int)
	// markOut starts the rebuild of a killed OSD's data.
	markOut(osd int)
}

type options struct {
	rows         []string
	speed        slowdisk.Speed
	streams      int
	streamMiB    int
	writes, rate int
	span         time.Duration
}

// bench measures one peer.
type bench struct {
	options
	sys    system
	disks  *slowdisk.Set
	report func(row, cell string)

	content     []byte
	storedBytes int64
	killed      int
}

// Run prints a table with a column for each peer.
func Run() {
	peers := flag.String("peers", allPeers, "columns, comma separated")
	only := flag.String("only", allRows, "rows, comma separated")
	mbs := rig.Count("mbs", 25, "MB/s of each disk")
	seek := flag.Duration("seek", 0, "time that a disk adds to a request that is not sequential")
	streams := rig.Count("streams", 4, "large files, which are written and read at once")
	size := rig.Count("mib", 128, "MiB of each large file")
	writes := rig.Count("writes", 400, "synced writes of an fsync row")
	rate := rig.Count("rate", 50, "synced writes per second of a p99 row")
	span := flag.Duration("span", 15*time.Second, "time of a p99 row")
	w := rig.Setup()
	if *seek < 0 || *span < time.Second {
		rig.Failf("-seek must not be negative, and -span must be at least 1s")
	}
	o := options{rows: choose(*only, allRows), speed: slowdisk.Speed{BytesPerSecond: *mbs * 1e6, Seek: *seek},
		streams: *streams, streamMiB: *size, writes: *writes, rate: *rate, span: *span}
	t, began := table{peers: choose(*peers, allPeers)}, time.Now()
	if slices.Contains(t.peers, "ceph") {
		rig.NewPeer("ceph", w.Path("ceph")) // fail early if it is not installed
	}
	for column, peer := range t.peers {
		b := &bench{options: o, content: randomBytes(2 * mib), report: func(row, cell string) {
			fmt.Fprintf(os.Stderr, "%.0f s: %s: %s: %s\n", time.Since(began).Seconds(), peer, row, cell)
			t.set(row, column, cell)
		}}
		rig.Scope(func() {
			b.start(w, peer)
			b.measure()
		})
	}
	fmt.Print(t.String())
}

func choose(list, known string) []string {
	names := rig.List(list)
	for _, name := range names {
		if !slices.Contains(rig.List(known), name) {
			rig.Failf("%q is not one of %s", name, known)
		}
	}
	return names
}

func (b *bench) wants(row string) bool { return slices.Contains(b.rows, row) }

// start leaves the same files on every peer. Capstan's 4+2 pool gets them as replicas, so that it
// has something to encode.
func (b *bench) start(w rig.Workspace, peer string) {
	osdMiB := 2*b.streams*b.streamMiB + 512
	b.disks = slowdisk.Mount(w.Dir, osds, (osdMiB+2048)*mib)
	if peer == "ceph" {
		b.fill(startCeph(w, b.disks.Dir))
		return
	}
	c := startCapstan(w, b.disks.Dir, osdMiB)
	b.fill(c)
	switch {
	case peer == "replicas":
	case b.wants("encoding"):
		b.disturb("encoding", c.encode)
	default:
		c.encode()
	}
}

func (b *bench) fill(sys system) {
	b.sys = sys
	b.mounted(func(dir string) {
		b.writeFiles(dir+oldFiles, b.streams, b.streamMiB)
		b.writeFiles(dir+hotFiles, hotCount, hotMiB)
	})
}

func (b *bench) measure() {
	b.sys.settle()
	for _, row := range []struct {
		name string
		down int
		run  func()
	}{
		{"write", 0, b.write},
		{"space", 0, b.space},
		{"read", 0, func() { b.read("cold read") }},
		{"fsync", 0, func() { b.fsync("4 KiB write and fsync") }},
		{"fsync-down", 1, func() { b.fsync("4 KiB write and fsync, a host down") }},
		{"read-down", 2, func() { b.read("cold read, two hosts down") }},
		{"rebuild", 2, b.rebuild},
	} {
		if !b.wants(row.name) {
			continue
		}
		for ; b.killed < row.down; b.killed++ {
			b.sys.kill(b.killed)
		}
		row.run()
	}
}

func (b *bench) mounted(f func(dir string)) { rig.Scope(func() { f(b.sys.mount()) }) }

// cold runs f on slow disks, with no data in any cache.
func (b *bench) cold(f func(dir string)) {
	b.mounted(func(dir string) {
		b.sys.dropCaches()
		b.disks.Evict("block") // BlueStore's file has the same name
		b.disks.Limit(b.speed, func() { f(dir) })
	})
}

func (b *bench) space() {
	time.Sleep(10 * time.Second) // until the OSDs have freed blocks and reported that
	b.report("space, times the files' size", fmt.Sprintf("%.2f", float64(b.sys.usedBytes())/float64(b.storedBytes)))
}

func (b *bench) rebuild() {
	b.disturb("a rebuild", func() {
		for osd := range b.killed {
			b.sys.markOut(osd)
		}
	})
}
