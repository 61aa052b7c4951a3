package faults

import (
	"fmt"
	"time"
)

// checkers are applications on both clients that verify what they read.
type checkers struct {
	*workload
	cluster   *cluster
	files     []*syncedFiles
	counters  []*lockedCounter
	registers []*register
	chain     *chain
}

func startCheckers(c *cluster, seed uint64) *checkers {
	k := &checkers{workload: newWorkload(c.t, seed, 100*time.Millisecond), cluster: c}
	first := c.clients[0]
	for i := range c.clients {
		dir := fmt.Sprint("dir", i)
		must(c.t, first.mkdir(dir))
		must(c.t, first.put(dir+"/anchor", nil)) // an empty directory stays on its rank
		c.Pin(first.Client, dir, i%c.Ranks)
	}
	k.counters = []*lockedCounter{newLockedCounter(first, "dir0/flock", flock), newLockedCounter(first, "dir1/fcntl", fcntlLock)}
	k.registers = []*register{newRegister(first, "dir1/overwritten", overwrite), newRegister(first, "dir0/replaced", replace)}
	for i, cl := range c.clients {
		files := &syncedFiles{dir: fmt.Sprint("dir", i)}
		k.files = append(k.files, files)
		k.add("fsync", cl, files.writer(cl))
		k.add("reader of synced files", c.clients[1-i], files.reader(c.clients[1-i]))
		for _, n := range k.counters {
			k.add(n.path, cl, n.incrementer(cl))
		}
		for _, r := range k.registers {
			k.add(r.path, cl, r.user(cl))
		}
	}
	k.chain = startChain(c, k.workload)
	k.awaitProgress()
	return k
}

// checkHistories judges the registers' operations so far.
func (k *checkers) checkHistories() {
	for _, r := range k.registers {
		must(k.t, r.check(k.cluster.clients[0]))
	}
}

// finish verifies everything through a new mount, then the cluster as a whole.
func (k *checkers) finish() {
	k.awaitProgress()
	k.stop()
	for _, cl := range k.cluster.clients {
		cl.remount()
	}
	fresh := k.cluster.clients[0]
	files, sections, operations := 0, 0, 0
	for _, f := range k.files {
		must(k.t, f.verifyAll(fresh))
		files += f.verified
	}
	for _, n := range k.counters {
		must(k.t, n.incrementer(fresh)(nil))
		sections += n.sections
	}
	k.checkHistories()
	for _, r := range k.registers {
		operations += r.checked
	}
	k.cluster.AwaitHealthy()
	k.chain.finish(k.cluster, fresh)
	k.t.Logf("fsck: %s", k.cluster.Admin.Must("capstan fsck"))
	k.t.Logf("health ok; verified %d synced files, %d locked sections and %d register operations; %d excused errors",
		files, sections, operations, k.excused)
}
