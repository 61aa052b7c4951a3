package gateways

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/sys"
)

// handles is what an NFS client has open while its server changes.
type handles struct {
	plain            client
	dir, log, locked *file
	deleted          *file
}

func openHandles(remote, plain client) handles {
	remote.must(sys.Call{Verb: sys.Mkdir, Path: "dir"})
	remote.put("dir/f", 0, []byte("inside"))
	h := handles{plain: plain, dir: remote.open("dir", unix.O_RDONLY|unix.O_DIRECTORY)}
	h.log = remote.open("log", unix.O_RDWR|unix.O_CREAT|unix.O_DIRECT)
	h.log.write(0, []byte("before"))
	h.deleted = remote.open("deleted", unix.O_RDWR|unix.O_CREAT|unix.O_DIRECT)
	h.locked = remote.open("locked", unix.O_RDWR|unix.O_CREAT|unix.O_DIRECT)
	h.locked.lock(unix.F_WRLCK, 0, 0)
	// From here on, only their handles lead to them.
	plain.must(sys.Call{Verb: sys.Rename, Path: "dir", To: "moved"})
	plain.must(sys.Call{Verb: sys.Rename, Path: "log", To: "moved/log"})
	plain.must(sys.Call{Verb: sys.Unlink, Path: "deleted"})
	return h
}

// stillWork expects the handles to work, and the lock to be reported as lost.
func (h handles) stillWork() {
	h.log.holds([]byte("before"))
	h.log.write(6, []byte(", after"))
	h.plain.sees("moved/log", []byte("before, after"))
	h.dir.opened(sys.Call{Verb: sys.Open, FD: h.dir.fd, Path: "f"}).holds([]byte("inside"))
	h.deleted.fails(sys.Call{Verb: sys.Pread, FD: h.deleted.fd, N: 1}, unix.ESTALE, unix.EIO, unix.EBADF)

	h.locked.fails(sys.Call{Verb: sys.Pwrite, FD: h.locked.fd, Data: []byte("late")}, unix.EIO)
	next := h.plain.open("locked", unix.O_RDWR)
	next.must(next.fcntl(unix.F_SETLKW, unix.F_WRLCK, 0, 0))
	next.holds(nil)
}

// Ganesha is killed, and starts again on a new mount with another device number.
func (s *site) testRestart(t *testing.T) {
	g := s.gateways[0]
	h := openHandles(meet(t, s.guest.nfs(t, "nfs", g.IP), s.plain))
	device := g.must(t, "stat -c %d /srv/share")
	g.must(t, `pid=$(cat /run/ganesha/ganesha.pid) && kill -9 $pid && tail --pid $pid -s 0.1 -f /dev/null`)
	// The old mount keeps its number while it has another mountpoint.
	g.must(t, "mkdir /srv/old && mount --move /srv/share /srv/old && mount /srv/share")
	if g.must(t, "stat -c %d /srv/share") == device {
		t.Fatal("the new mount has the old device number")
	}
	g.startNFS(t)
	h.stillWork()
}

// CTDB's leader is cut off while it serves clients at a public address. It cannot release the
// cluster lock, and later comes back.
func (s *site) testFailover(t *testing.T) {
	if testing.Short() {
		t.Skip("make gateway-test")
	}
	leader := s.awaitLeader(t)
	lost, survivor := s.gateways[leader], s.gateways[1-leader]
	s.lockIsHeldBy(t, lost)
	var locked string
	if !t.Run("loss", func(t *testing.T) { locked = s.lose(t, lost, survivor) }) {
		return
	}
	t.Run("return", func(t *testing.T) {
		lost.Plug()
		lost.must(t, "ctdb unban") // it has banned itself for five minutes
		s.awaitHealth(t)
		s.lockIsHeldBy(t, s.gateways[s.awaitLeader(t)])
		back, plain := meet(t, s.guest.smb(t, "smb", lost.IP), s.plain)
		testLocks(t, back, plain)
		// Its mount answers EIO for this file until Ganesha gives up the client that had the lock.
		await(t, "the file that was locked", func() (string, error) { return s.outside.Run("nfs-cat " + nfsURL(lost.IP, locked)) })
	})
}

// lose returns the name of a file that was locked through the lost gateway.
func (s *site) lose(t *testing.T, lost, survivor *gateway) string {
	address := strings.TrimSpace(await(t, "one public address", func() (string, error) {
		return lost.run(`a=$(` + publicAddresses + `) && [ $(wc -w <<<$a) = 1 ] && echo $a`)
	}))
	h := openHandles(meet(t, s.guest.nfs(t, "nfs", address), s.plain))
	smb, plain := meet(t, s.guest.smb(t, "smb", address), s.plain)
	f := smb.open("f", unix.O_RDWR|unix.O_CREAT)
	f.write(0, []byte("before"))
	f.must(sys.Call{Verb: sys.Fsync, FD: f.fd})

	lost.Must("ip monitor address >addresses &")
	began := time.Now()
	lost.Unplug()
	await(t, "the survivor to notice", func() (string, error) {
		return survivor.run("grep 'dead count reached' /var/log/ctdb/log.ctdb")
	})
	t.Logf("the failure was noticed after %.0f s", time.Since(began).Seconds())
	await(t, "the survivor to take the address", func() (string, error) {
		return survivor.run(publicAddresses + " | grep -Fx " + address + " && ctdb nodestatus")
	})
	t.Logf("the address moved after %.0f s", time.Since(began).Seconds())
	s.lockIsHeldBy(t, survivor)
	h.stillWork()
	await(t, "the SMB client to reconnect", func() (string, error) { return "", smb.try(sys.Call{Verb: sys.Stat, Path: "f"}).err })
	f.write(6, []byte(", after"))
	plain.sees("f", []byte("before, after"))
	t.Logf("both clients worked after %.0f s", time.Since(began).Seconds())

	await(t, "the lost gateway to drop its addresses", func() (string, error) { return lost.run("! " + publicAddresses) })
	if added := lost.Must("grep -v '^Deleted' addresses | grep -o 'inet [0-9.]*' | sort -u"); strings.TrimSpace(strings.ReplaceAll(added, "inet "+address, "")) != "" {
		t.Errorf("the leader that was cut off has taken an address: %s", added)
	}
	return filepath.Base(h.plain.dir) + "/locked"
}

const publicAddresses = `ip -o addr show eth0 | grep -o '10\.0\.0\.10[12]'`

// awaitLeader returns the number of the node that both take for their leader.
func (s *site) awaitLeader(t *testing.T) int {
	t.Helper()
	leader, err := strconv.Atoi(strings.TrimSpace(await(t, "one leader", func() (string, error) {
		leader, err := s.gateways[0].run("ctdb leader")
		if err != nil {
			return leader, err
		}
		return s.gateways[1].run(fmt.Sprintf("ctdb leader | grep -x %q", strings.TrimSpace(leader)))
	})))
	must(t, err)
	return leader
}

func (s *site) lockIsHeldBy(t *testing.T, g *gateway) {
	t.Helper()
	out := succeed(t, s.server.Run, "capstan locks mnt/ctdb/cluster.lock | grep ^fcntl")
	for _, x := range s.gateways {
		if strings.Contains(out, x.Name+":") != (x == g) {
			t.Fatalf("want %s alone to hold the cluster lock:\n%s", g.Name, out)
		}
	}
}
