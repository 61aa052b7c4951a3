package fsbench

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/delaylink"
	"github.com/capstan-fs/capstan/bench/internal/rig"
	"github.com/capstan-fs/capstan/bench/internal/slowdisk"
)

// manyOSDs is the size of a cluster with a 4+2 pool or with emulated disks.
const manyOSDs = 8

// ordinaryUser runs the workloads. It needs no entry in /etc/passwd.
const ordinaryUser = 60001

// comparison has the conditions, which are the same for all peers.
type comparison struct {
	config
	lineup rig.Lineup
	rtt    time.Duration
	speed  slowdisk.Speed // zero: the disks are real
	source string         // of Go's standard library
}

// Compare runs fsbench on several file systems, and prints medians and ratios. Everything runs in a
// private network namespace, and in a control group that counts its CPU time.
func Compare() {
	var c comparison
	c.declareSizes(flag.CommandLine)
	flag.DurationVar(&c.rtt, "rtt", 0, "round-trip `time` of a link between the mounts and the servers")
	flag.DurationVar(&c.speed.Seek, "seek", 0, "`time` that an emulated disk adds to a request that is not sequential")
	mbs := rig.Count("mbs", 0, "give Capstan and Ceph eight emulated disks of so many `MB/s`")
	c.lineup = rig.SetupLineup("capstan loopback")
	c.speed.BytesPerSecond = *mbs * 1e6
	rig.Must(c.validate())
	c.source = strings.TrimSpace(rig.Run("go", "env", "GOROOT")) + "/src"
	c.cpuFile = rig.CountCPU()
	c.configurePeers()
	c.lineup.Alternate(c.round)
	var results []string
	for i, name := range c.lineup.Names {
		results = append(results, name+"="+c.lineup.File(i, ".json"))
	}
	c.lineup.Report(func(w io.Writer) error { return writeTables(w, results) })
}

func (c *comparison) emulatesDisks() bool { return c.speed.BytesPerSecond > 0 }
func (c *comparison) encrypts() bool      { return c.lineup.Has("capstan-encrypted") }

func (c *comparison) osds() int {
	if c.emulatesDisks() || c.lineup.Has("capstan-ec", "capstan-ec-zstd", "ceph-ec") {
		return manyOSDs
	}
	return 3
}

// osdMiB leaves room for the large files of all workloads.
func (c *comparison) osdMiB() int { return 8*c.bigMiB + 512 }

func (c *comparison) validate() error {
	switch {
	case c.rtt < 0 || c.speed.Seek < 0:
		return errors.New("-rtt and -seek must not be negative")
	case c.speed.Seek > 0 && !c.emulatesDisks():
		return errors.New("-seek needs -mbs")
	case c.emulatesDisks() && c.lineup.Has("capstan-encrypted", "moosefs", "loopback", "local"):
		return errors.New("-mbs works only for Ceph, and for Capstan without encryption")
	}
	return nil
}

// configurePeers sets the variables of the scripts in bench/peers that last for all rounds.
func (c *comparison) configurePeers() {
	if c.osds() == manyOSDs {
		rig.Must(os.Setenv("OSDS", fmt.Sprint(manyOSDs)))
	}
	if c.emulatesDisks() || c.encrypts() {
		rig.Must(os.Setenv("OSD_SIZE", fmt.Sprint(c.osdMiB(), "MiB")))
	}
	if slices.ContainsFunc(rig.Get(matching(c.only)), func(w workload) bool { return w.needs&python != 0 }) {
		rig.Must(os.Setenv("BATCH", "1"))
	}
}

// round starts a peer on new disks, and measures it.
func (c *comparison) round(i int, p rig.Peer) {
	disks := &slowdisk.Set{}
	switch {
	case c.emulatesDisks():
		disks = slowdisk.Mount(c.lineup.Out, manyOSDs, (c.osdMiB()+2048)<<20)
		rig.Must(os.Setenv("OSD_DISKS", disks.Dir))
	case c.encrypts():
		rig.Must(os.Setenv("CLUSTER_DISK", rig.EncryptingDisk(c.lineup.Out, c.osds()*c.osdMiB()+1024)))
	}
	remount := []string{p.Script, "remount", p.Dir}
	if c.rtt > 0 {
		link := delaylink.New()
		link.SetRTT(c.rtt)
		remount = link.Far(append([]string{"env", "CLIENT_ADDRESS=" + delaylink.FarAddress}, remount...)...)
	}
	p.Up()
	if c.rtt > 0 {
		rig.Run(remount...)
	}
	cold := shellCommand(remount...)
	if c.emulatesDisks() || c.encrypts() { // then the disks are the subject
		cold += " && " + shellCommand(p.Script, "evict", p.Dir)
	}
	disks.Limit(c.speed, func() { c.runOn(p, cold, c.lineup.File(i, ".json")) })
}

// runOn appends one round's results to a file.
func (c *comparison) runOn(p rig.Peer, cold, results string) {
	rig.Must(errors.Join(os.Mkdir(p.Dir+"/mnt-a/x", 0o755), os.Chmod(p.Dir+"/mnt-a/x", 0o777)))
	cmd := rig.Command(rig.Self, "fsbench", "-a", p.Dir+"/mnt-a/x", "-b", p.Dir+"/mnt-b/x", "-only", c.only,
		fmt.Sprint("-procs=", c.workers), fmt.Sprint("-n=", c.count), fmt.Sprint("-big=", c.bigMiB), fmt.Sprint("-cap=", c.limit),
		"-cold", cold, "-settle", shellCommand(p.Script, "settle", p.Dir),
		"-drain", shellCommand(p.Script, "drain", p.Dir), fmt.Sprint("-user=", ordinaryUser),
		"-cpuacct", c.cpuFile, fmt.Sprint("-kthreads=", c.encrypts()),
		"-tree", c.source+"/net,"+c.source+"/crypto",
		"-python", rig.Source()+"/python", "-pidfile", p.Dir+"/pids/mnt-b")
	file := rig.Get(os.OpenFile(results, os.O_WRONLY|os.O_APPEND, 0))
	cmd.Stdout = file
	rig.Must(errors.Join(rig.Start(cmd)(), file.Close()))
}

func shellCommand(args ...string) string {
	var quoted []string
	for _, arg := range args {
		quoted = append(quoted, "'"+strings.ReplaceAll(arg, "'", `'\''`)+"'")
	}
	return strings.Join(quoted, " ")
}
