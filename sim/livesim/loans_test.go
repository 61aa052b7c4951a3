package livesim

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/mds"
	mdsserver "github.com/capstan-fs/capstan/mds/server"
	"github.com/capstan-fs/capstan/wire"
)

// whileLending runs a test on two ranks, of which the first is busy and has the old trees sw/a, sw/b and home/a.
func whileLending(t *testing.T, bugs mds.Fault, test func(outage)) {
	var busy atomic.Value // the name of a daemon
	simulateConfigured(t, func(cfg *mdsserver.Config) {
		cfg.Faults = bugs
		cfg.Balance = true
		cfg.BalanceInterval = time.Second
		cfg.BalanceLoad = 0.01
		name, began := "mds."+cfg.Name, time.Now()
		cfg.BusyClock = func() time.Duration {
			if busy.Load() == name {
				return time.Since(began)
			}
			return 0
		}
	}, func(c *cluster) {
		o := newOutage(c)
		o.command("fs", "set", "ranks", "2")
		o.holderOf(1)
		for _, top := range []string{"sw", "home"} {
			o.must(errors.Join(o.peer.mkdir(top), o.peer.setxattr(top, "ceph.dir.pin", "0")))
		}
		for _, dir := range []string{"sw/a", "sw/b", "home/a"} {
			o.must(errors.Join(o.peer.mkdir(dir), o.peer.writeFile(dir+"/f", nil)))
		}
		o.must(o.peer.mkdir("far"))
		o.migrate("far", "1") // a page is dropped while the ranks have no session with each other
		o.must(o.peer.Close(o.Context()))
		o.peer = o.mount()
		busy.Store(o.holderOf(0))
		for range 80 {
			o.must(o.peer.setxattr(".", "user.load", ""))
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(time.Second) // the root counts as unchanged again
		test(o)
	})
}

func (u *user) mode(name string) (mode uint32, err error) {
	err = u.on(name, func(k *client.Caller, ino wire.Ino) error {
		a, err := u.Getattr(k, ino)
		mode = a.Mode & 0o777
		return err
	})
	return mode, err
}

func (u *user) chmod(name string, mode uint32) error {
	return u.on(name, func(k *client.Caller, ino wire.Ino) error {
		_, err := u.Setattr(k, ino, client.SetAttr{Set: wire.SetMode, Attr: wire.SetAttr{Mode: mode}})
		return err
	})
}

// borrow has rank 1 serve the first file of a directory, and returns its name. The reply is known to
// come from there because it is faster than a message to rank 0.
func (o outage) borrow(u *user, dir string) string {
	const delay = 100 * time.Millisecond
	authority, name := o.holderOf(0), dir+"/f"
	_, err := u.mode(dir)
	o.must(err)
	o.net.setDelay(u.host, authority, delay)
	defer o.net.setDelay(u.host, authority, 0)
	began := time.Now() // virtual
	_, err = u.mode(name)
	if took := time.Since(began); err != nil || took >= delay {
		o.Fatalf("no replica has answered for %s: %v after %v", name, err, took)
	}
	return name
}

func TestADeadBorrowerDelaysOnlyItsZones(t *testing.T) {
	whileLending(t, 0, func(o outage) {
		used := o.borrow(o.away, "sw/a")
		strangers := []string{o.borrow(o.peer, "home/a"), o.borrow(o.peer, "sw/b")}
		o.away.setCut(true)
		for _, name := range append(strangers, used) {
			began := time.Now() // virtual
			o.must(o.peer.chmod(name, 0o600))
			if took := time.Since(began); took > time.Second != (name == used) {
				o.Errorf("the change of %s took %v", name, took)
			}
		}
	})
}

func TestAReplicaThatLagsIsNotBelieved(t *testing.T) {
	for _, bugs := range []mds.Fault{0, mds.FaultLoanUnnoticed} {
		whileLending(t, bugs, func(o outage) {
			name := o.borrow(o.peer, "home/a")
			o.borrow(o.away, "sw/a")
			// The replica gets the page on the way to the file, but the client's loan not yet its zone.
			_, err := o.away.mode("home/none")
			o.must(expectErrno(err, syscall.ENOENT))
			o.net.setDelay(o.holderOf(0), o.holderOf(1), time.Second)
			o.must(o.peer.chmod(name, 0o600))
			mode, err := o.away.mode(name)
			o.must(err)
			if outdated := mode != 0o600; outdated != (bugs != 0) {
				o.Errorf("with the faults %#x, the mode is %o", bugs, mode)
			}
		})
	}
}
