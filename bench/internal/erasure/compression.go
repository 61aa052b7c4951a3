package erasure

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
	"github.com/capstan-fs/capstan/bench/internal/slowdisk"
)

const (
	compressionPeers = "replicas,replicas-zstd,4+2,4+2-zstd,ceph,ceph-zstd"
	compressionRows  = "converting,space,read,small-read,fsync,paired-fsync,write"
)

// hardDisk is the speed for small reads, whose time goes into the seek.
var hardDisk = slowdisk.Speed{BytesPerSecond: 150e6, Seek: 4 * time.Millisecond}

// compressing is a system whose pool may compress.
type compressing interface {
	system
	osdPid(osd int) int
}

// compressionBench measures one peer.
type compressionBench struct {
	bench
	sys          compressing
	text, random []byte
	convert      func() // begins to convert what has been written; nil for peers that do so as they write
}

// RunCompression prints a table with a column for each pool, with and without compression. Ceph's has
// three replicas.
func RunCompression() {
	peers := flag.String("peers", compressionPeers, "columns, comma separated")
	only := flag.String("only", "space,read,small-read,fsync,paired-fsync,write", "rows, comma separated, of "+compressionRows)
	mbs := rig.Count("mbs", 10, "MB/s of each disk")
	streams := rig.Count("streams", 4, "large files, which are written and read at once")
	size := rig.Count("mib", 24, "MiB of each large file")
	writes := rig.Count("writes", 200, "synced writes or small reads of a row")
	source := flag.String("text", "", "file with the data to compress, in place of Go's source code")
	w := rig.Setup()
	o := options{rows: choose(*only, compressionRows), speed: slowdisk.Speed{BytesPerSecond: *mbs * 1e6},
		streams: *streams, streamMiB: *size, writes: *writes, rate: 50, span: 10 * time.Second}
	text, random := corpus(*source, o.streams*o.streamMiB*mib), randomBytes(o.streams*o.streamMiB*mib)
	t, began := table{peers: choose(*peers, compressionPeers)}, time.Now()
	if slices.ContainsFunc(t.peers, func(peer string) bool { return strings.HasPrefix(peer, "ceph") }) {
		rig.NewPeer("ceph", w.Path("ceph")) // fail early if it is not installed
	}
	for column, peer := range t.peers {
		b := &compressionBench{text: text, random: random}
		b.bench = bench{options: o, content: text[:2*mib], report: func(row, cell string) {
			fmt.Fprintf(os.Stderr, "%.0f s: %s: %s: %s\n", time.Since(began).Seconds(), peer, row, cell)
			t.set(row, column, cell)
		}}
		rig.Scope(func() {
			b.start(w, peer)
			b.measure()
			if plain, compresses := strings.CutSuffix(peer, "-zstd"); compresses && b.convert != nil && b.wants("paired-fsync") {
				b.pairedFsync(w, plain)
			}
		})
	}
	fmt.Print(t.String())
	fmt.Println(ratioOfZstd(w, text))
}

func (b *compressionBench) start(w rig.Workspace, peer string) {
	pool, compresses := strings.CutSuffix(peer, "-zstd")
	osdMiB := 3*b.streams*b.streamMiB + 512
	b.disks = slowdisk.Mount(w.Dir, osds, (osdMiB+2048)*mib)
	if pool == "ceph" {
		b.sys = startReplicatedCeph(w, b.disks.Dir, compresses)
	} else {
		c := startCapstan(w, b.disks.Dir, osdMiB)
		b.sys, b.convert = c, func() { c.convert(pool == "4+2", compresses) }
	}
	b.bench.sys = b.sys
}

func (b *compressionBench) measure() {
	b.atRest("text", func() {
		b.mounted(func(dir string) { b.store(dir+oldFiles, b.text) })
		if b.convert != nil && b.wants("converting") {
			b.storeHotFiles()
			b.disturb("converting", b.convert)
		} else if b.convert != nil {
			b.convert()
		}
	})
	if b.wants("space") {
		b.atRest("random bytes", func() { b.mounted(func(dir string) { b.store(dir+"/random", b.random) }) })
	}
	if b.wants("read") {
		b.stream("cold read of text", func(dir string) { b.load(dir+oldFiles, b.text) })
	}
	if b.wants("small-read") {
		b.smallReads()
	}
	if b.wants("fsync") {
		b.storeHotFiles()
		b.sys.settle()
		b.fsync("4 KiB write and fsync")
	}
	if b.wants("write") {
		cpu := b.osdCPU()
		b.stream("sequential write of text", func(dir string) { b.store(dir+newFiles, b.text) })
		b.reportCPU("OSDs' CPU time of that write", cpu)
	}
}

func (b *compressionBench) storeHotFiles() {
	b.mounted(func(dir string) { b.writeFiles(dir+hotFiles, hotCount, hotMiB) })
}

// atRest reports the space that files add, and the OSDs' work until they have their final form.
func (b *compressionBench) atRest(what string, write func()) {
	if !b.wants("space") || b.wants("converting") && what == "text" { // that row adds other files
		write()
		b.sys.settle()
		return
	}
	used, cpu := b.steadyUse(), b.osdCPU()
	write()
	b.sys.settle()
	b.reportCPU("OSDs' CPU time to store "+what, cpu)
	b.report("space of "+what+", times its size", fmt.Sprintf("%.3f", float64(b.steadyUse()-used)/float64(len(b.text))))
}

// steadyUse waits until the OSDs have freed blocks and reported that.
func (b *compressionBench) steadyUse() int64 {
	const reportTime = 6 * time.Second
	for used := b.sys.usedBytes(); ; {
		time.Sleep(reportTime)
		before := used
		if used = b.sys.usedBytes(); max(used-before, before-used) < mib/4 {
			return used
		}
	}
}

func (b *compressionBench) osdCPU() (sum time.Duration) {
	for osd := range osds {
		user, system, err := rig.ProcessCPU(b.sys.osdPid(osd))
		rig.Must(err)
		sum += user + system
	}
	return sum
}

func (b *compressionBench) reportCPU(row string, before time.Duration) {
	b.report(row+", s/GB", fmt.Sprintf("%.1f", (b.osdCPU()-before).Seconds()*1e9/float64(len(b.text))))
}
