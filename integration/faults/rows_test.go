package faults

import (
	"bytes"
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/testkit"
)

var rows = append([]row{
	{id: "1", fault: "kill -9 of the active MDS", target: "1.5 s", round: killMDS},
	{id: "1c", fault: "the same after one client has created a million files", target: "1.5 s", round: killMDSWithCaps,
		large: true},
	{id: "1m", fault: "the same with a million cached inodes and few caps", target: "1.5 s", round: killLargeMDS,
		large: true},
	{id: "2a", fault: "the active MDS falls silent", target: "5 s", round: silenceMDS},
	{id: "2b", fault: "an OSD falls silent", target: "5 s", round: silenceOSD},
	{id: "2c", fault: "the server with rank 0 falls silent", target: "5 s", round: silenceServer},
	{id: "3", fault: "the server with the monitor leader and rank 0 falls silent", target: "6 s", round: silenceLeader},
	{id: "4a", fault: "an OSD restarts after SIGTERM", target: "0.3 s", round: restartOSD},
	{id: "4b", fault: "a server restarts after SIGTERM", target: "0.3 s", round: restartServer},
	{id: "5", fault: "all daemons are killed and restarted", target: "no error", round: restartAll},
	{id: "6", fault: "kill -9 of a mount that holds caps and locks", target: "2 s", round: killMount},
	{id: "7", fault: "a client is cut off while a peer wants its file", target: "other files are kept", round: contestFile},
	{id: "8", fault: "a client's network returns", target: "2 s", round: returnClient},
}, sickRows()...)

func killMDS(b *bench) time.Duration {
	_, holder := b.Roles()
	return b.longestPause(func() func() {
		holder.Signal(site.MDSProcess, syscall.SIGKILL)
		return nil
	})
}

// createFiles prepares the cluster of the large rows. The second client keeps the caps.
func (c *cluster) createFiles() {
	c.clients[1].Must(fmt.Sprintf("cd mnt && for d in $(seq %d); do mkdir d$d && for f in $(seq 1000); do true >d$d/$f || exit; done; done",
		site.Number(c.t, "INODES", 1_000_000)/1000))
}

func killMDSWithCaps(b *bench) time.Duration {
	_, holder := b.Roles()
	b.t.Log(b.Admin.Must("capstan metrics mds." + holder.Name + " | grep -E '^capstan_mds_(inodes|caps)[{ ]'"))
	return killMDS(b)
}

// killLargeMDS fills the rank's cache by a lookup in each directory.
func killLargeMDS(b *bench) time.Duration {
	b.clients[1].remount()
	b.clients[1].Must("for d in mnt/d*; do test -e $d/1 || exit; done")
	return killMDSWithCaps(b)
}

func silenceMDS(b *bench) time.Duration {
	_, holder := b.Roles()
	return b.longestPause(func() func() { return holder.Pause(site.MDSProcess) })
}

func silenceOSD(b *bench) time.Duration {
	return b.longestPause(func() func() { return b.Servers[b.n%3].Pause(site.OSDProcess) })
}

func silenceServer(b *bench) time.Duration {
	s := b.moveRank(false)
	return b.longestPause(func() func() { return b.Isolate(s.Host) })
}

func silenceLeader(b *bench) time.Duration {
	s := b.moveRank(true)
	return b.longestPause(func() func() { return b.Isolate(s.Host) })
}

// moveRank restarts the holders of rank 0 until it is on the leader's server, or on another.
func (b *bench) moveRank(toLeader bool) *site.Server {
	for range 10 {
		leader, holder := b.Roles()
		if (leader == holder) == toLeader {
			return holder
		}
		holder.Stop(syscall.SIGTERM)
		holder.Start()
		b.AwaitHealthy()
	}
	b.t.Fatal("rank 0 does not move")
	return nil
}

func restartOSD(b *bench) time.Duration {
	s := b.Servers[b.n%3]
	return b.longestPause(func() func() {
		s.Signal(site.OSDProcess, syscall.SIGTERM)
		return nil
	})
}

func restartServer(b *bench) time.Duration {
	s := b.Servers[b.n%3]
	return b.longestPause(func() func() {
		s.Stop(syscall.SIGTERM)
		return s.Start
	})
}

func restartAll(b *bench) time.Duration {
	return b.longestPause(func() func() {
		for _, s := range b.Servers {
			s.Signal(site.AnyProcess, syscall.SIGKILL)
		}
		for _, s := range b.Servers {
			s.AwaitEnd(site.AnyProcess)
		}
		for _, s := range b.Servers {
			s.Start()
		}
		return nil
	})
}

// killMount kills a mount and its application. It times a peer that wants their lock and file.
func killMount(b *bench) time.Duration {
	victim, peer, path := b.clients[0], b.clients[1], fmt.Sprint("held", b.n)
	f, err := victim.open(path, creating)
	must(b.t, err)
	must(b.t, flock(f))
	must(b.t, f.writeSynced(0, contentOf(path)))
	must(b.t, f.writeAt(0, contentOf(path)))

	began := time.Now()
	victim.Signal(site.MountProcess, syscall.SIGKILL)
	victim.Kill()
	must(b.t, peer.with(path, unix.O_RDWR, flock))
	must(b.t, verifyFile(peer.agent, path))
	took := time.Since(began)
	victim.SwitchOff()
	victim.Plug()
	victim.mount()
	return took
}

// contestFile cuts a client off until a peer has taken over one of its files, and for at least
// 10 s. It times the peer, and checks that the client's other buffered files arrive.
func contestFile(b *bench) time.Duration {
	victim, peer, dir := b.clients[0], b.clients[1], fmt.Sprint("cut", b.n)
	must(b.t, victim.mkdir(dir))
	var paths []string
	for i := range 10 {
		paths = append(paths, fmt.Sprintf("%s/%d", dir, i))
		must(b.t, victim.put(paths[i], nil))
	}
	for _, path := range paths {
		must(b.t, victim.with(path, unix.O_WRONLY, func(f file) error { return f.writeAt(0, contentOf(path)) }))
	}
	heal := b.Isolate(victim.Host)
	began, theirs := time.Now(), bytes.Repeat([]byte("peer"), 1<<16)
	must(b.t, peer.put(paths[0], theirs))
	took := time.Since(began)
	time.Sleep(10*time.Second - took)
	heal()

	testkit.Await(b.t, "a write after the partition", func() error { return victim.put(dir+"/back", nil) })
	victim.remount()
	for _, path := range paths[1:] {
		must(b.t, verifyFile(peer.agent, path))
	}
	if got, err := peer.get(paths[0], len(theirs)); err != nil || !bytes.Equal(got, theirs) {
		b.t.Fatalf("the peer's write to %s was overwritten (%v)", paths[0], err)
	}
	return took
}

// returnClient times a busy client from the end of a partition of 10 to 20 s.
func returnClient(b *bench) time.Duration {
	w := b.probe(b.clients[0])
	heal := b.Isolate(b.clients[0].Host)
	time.Sleep(b.upToTwice(10 * time.Second))
	heal()
	began := time.Now()
	w.awaitProgress()
	took := time.Since(began)
	w.stop()
	return took
}
