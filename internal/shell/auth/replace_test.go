package auth_test

import (
	"crypto/cipher"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

var osdKey = wire.Identity{Name: "osd", Role: wire.RoleDaemon}

func (q *quorum) leader() string {
	for {
		for name, d := range q.running {
			if d.Leading() {
				return name
			}
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func (q *quorum) ring() *keyring.Ring { return q.running[q.leader()].State().Keys }

// failOver restarts the leader after another monitor has taken its place.
func (q *quorum) failOver() {
	name := q.leader()
	q.stop(name)
	q.leader()
	q.start(name)
}

// follow keeps a process connected to the monitors, as a mount is.
func (q *quorum) follow(n msgr.Network) msgr.Network {
	c, err := q.dial(n)
	check(q.t, err)
	q.t.Cleanup(c.Close)
	return n
}

func (q *quorum) renew(name, pin string) error {
	c := q.file(name)
	_, err := auth.Renew(q.ctx(), q.wire, c, pin, func(setting string) error { return c.Update(setting) })
	return err
}

// begin gives all processes time to follow.
func (q *quorum) begin() auth.CAStatus {
	ca, err := q.as("admin").ReplaceCA(q.ctx())
	check(q.t, err)
	check(q.t, q.renew("admin", ""))
	time.Sleep(15 * time.Second)
	return ca
}

// retire checks that the old CA is needed by one dependent for each text, and by no other.
func (q *quorum) retire(ca auth.CAStatus, force bool, dependents ...string) auth.Progress {
	q.t.Helper()
	p, err := q.as("admin").RetireCA(q.ctx(), ca.NextGeneration, force)
	check(q.t, err)
	if !slices.EqualFunc(p.Dependents, dependents, strings.Contains) || p.Finished != (force || dependents == nil) {
		q.t.Fatalf("got %+v, want the dependents %q", p, dependents)
	}
	time.Sleep(time.Second)
	return p
}

func TestReplacementKeepsSessionsThroughFailovers(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		q.create(osdKey)
		q.create(web)
		d, mount, ended := q.serveOn(q.host("osd")), q.follow(q.host("web")), make(ends, 2)
		check(t, q.session(mount, ended))
		check(t, os.Chmod(q.file("web").Path, 0o640))

		for range 2 {
			ca, err := q.as("admin").ReplaceCA(q.ctx())
			check(t, err)
			q.failOver() // before the mount has the new CA
			if p, err := q.as("admin").RetireCA(q.ctx(), ca.NextGeneration, true); err != nil || p.Finished {
				t.Fatalf("a new leader, which does not know all processes yet, answers %+v, %v", p, err)
			}
			if again := q.begin(); again.Next != ca.Next {
				t.Fatal("the second command did not resume the replacement")
			}
			q.failOver() // after all have it
			time.Sleep(15 * time.Second)
			q.retire(ca, false)
			q.failOver()
			q.retire(ca, false) // as if the answer had been lost
		}

		// The monitors start from the files.
		q.stop("a", "b", "c")
		q.start("a", "b", "c")
		time.Sleep(5 * time.Second)
		if len(ended)+len(d.ends) != 0 || len(d.peers) != 1 {
			t.Errorf("the session has ended on %d sides, and %d were opened", len(ended)+len(d.ends), len(d.peers))
		}
		check(t, q.session(mount, ended))
		for _, name := range []string{"a", "osd", "web"} {
			if key := q.file(name).AuthKey; strings.Contains(key, "NEXT") || !auth.SharesCA(key, q.ring()) {
				t.Errorf("the file of %s does not hold the new CA alone", name)
			}
		}
		if info, err := os.Stat(q.file("web").Path); err != nil || info.Mode().Perm() != 0o640 {
			t.Errorf("the key file has lost its mode: %v, %v", info.Mode(), err)
		}
	})
}

func TestOldCAVouchesForNothing(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		q.create(osdKey)
		q.serveOn(q.host("osd"))
		volume, err := q.as("admin").Shared(q.ctx(), wire.Identity{Name: "volume", Role: wire.RoleClient, Path: "/v"})
		check(t, err)
		q.keys["volume"] = volume.AuthKey
		mount := q.follow(q.host("volume"))
		time.Sleep(time.Minute) // the seed's token expires
		token, err := q.as("admin").Token(q.ctx(), day, true)
		check(t, err)

		// A monitor's disk holds the CA's key and the private half of the volume's key.
		disk := q.ring()
		admin, _ := disk.ByName("admin")
		signed, err := auth.SignedBy(disk, admin)
		check(t, err)
		var established []ends
		for _, key := range []string{signed, volume.AuthKey} {
			established = append(established, make(ends, 1))
			_, err := msgr.Dial(q.ctx(), q.network(key), "mem:daemon", tool, established[len(established)-1])
			check(t, err)
		}

		ca := q.begin()
		newToken, err := q.as("admin").Token(q.ctx(), day, true)
		check(t, err)
		q.keys["signed"] = signed
		wantError(t, q.renew("signed", ""), "do not know key")
		if p := q.retire(ca, false); len(p.Revoked) != 1 {
			t.Errorf("the tokens %v were revoked", p.Revoked)
		}

		for _, ended := range established {
			if len(ended) == 0 {
				t.Error("a connection under the old CA is still open")
			}
		}
		for _, addr := range []string{"mem:daemon", "mem:a", "mem:b-raft"} {
			wantError(t, auth.Present(q.ctx(), q.wire, addr, signed), "from a CA that has been replaced")
		}
		wantError(t, q.renew("signed", ca.Next), "do not know key")
		q.keys["copy"] = volume.AuthKey
		wantError(t, q.renew("copy", ca.Next), "capstan volume key")
		_, err = auth.Enrol(q.ctx(), q.wire, token, "late", wire.RoleClient)
		wantError(t, err, "before its CA was replaced")

		check(t, q.session(mount, make(ends, 1)))
		check(t, q.connect(q.file("volume").AuthKey))
		_, err = auth.Enrol(q.ctx(), q.wire, newToken, "new", wire.RoleClient)
		check(t, err)
	})
}

func TestReplacementNamesWhoNeedsTheOldCA(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		for _, name := range []string{"off", "renewed", "revoked", "readonly"} {
			q.create(wire.Identity{Name: name, Role: wire.RoleClient})
			q.file(name)
		}
		readOnly, asleep := q.follow(q.network(q.keys["readonly"])), q.host("off")
		q.stop("c")
		ca := q.begin()
		q.retire(ca, false, "key c was not renewed: start its server", "key off was", "key readonly was", "key renewed was", "key revoked was", "mon.c does not answer")

		q.start("c")
		check(t, q.renew("renewed", ""))
		check(t, q.as("admin").Revoke(q.ctx(), "revoked"))
		time.Sleep(15 * time.Second)
		q.retire(ca, false, "key off was", "key readonly was")
		q.retire(ca, true, "key off was", "key readonly was")

		q.follow(readOnly)
		check(t, q.connect(q.file("renewed").AuthKey))
		_, err := q.dial(asleep)
		wantError(t, err, "capstan auth renew --ca")
		wantError(t, q.renew("off", ""), "capstan auth renew --ca")
		wantError(t, q.renew("off", ca.Fingerprint), "does not have that fingerprint")
		wantError(t, q.renew("off", "abc"), "64 hexadecimal digits")
		wantError(t, q.renew("revoked", ca.Next), "do not know key")
		check(t, q.renew("off", ca.Next))
		q.follow(asleep) // it finds the new CA in its file
	})
}

func TestReplacementWaitsOnlyForSharedKeysThatWereFetched(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		for _, name := range []string{"unused", "fetched"} {
			check(t, q.as("admin").Reserve(q.ctx(), wire.Identity{Name: name, Role: wire.RoleClient}))
		}
		_, err := q.as("admin").Shared(q.ctx(), wire.Identity{Name: "fetched", Role: wire.RoleClient})
		check(t, err)
		q.retire(q.begin(), true, "key fetched was")
		q.retire(q.begin(), false) // its copies have become useless
	})
}

// The log of an empty monitor passes through the old CA, which it must not trust again.
func TestNewMonitorReplaysAReplacement(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		old := q.keys["admin"]
		q.retire(q.begin(), false)
		q.stop("c")
		check(t, os.RemoveAll(filepath.Join(q.dir, "c")))
		q.start("c")
		time.Sleep(15 * time.Second)
		if c := q.running["c"]; len(c.Failed()) > 0 || c.State().Keys.Generation == 0 {
			t.Fatal("mon.c has not caught up")
		}
		wantError(t, auth.Present(q.ctx(), q.wire, "mem:c", old), "from a CA that has been replaced")
	})
}

func TestMonitorThatWasCutOffReturns(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		q.stop("c")
		ca := q.begin()
		q.retire(ca, true, "key c was", "mon.c does not answer")
		check(t, q.renew("c", ca.Next))
		q.start("c")
		q.stop("a")
		q.create(web) // needs its vote
	})
}

func TestExpiredKeyFileWithBothCAsStillWorks(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		q.create(web)
		ca := q.begin()
		check(t, q.renew("web", ""))
		q.retire(ca, false)
		q.stop("a", "b", "c")
		time.Sleep(90 * day)
		q.start("a", "b", "c")
		q.follow(q.host("web"))
	})
}

func TestCachedTicketsAreConvertedForTheirOwnKeyOnly(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		q.create(osdKey)
		q.create(web)
		osd, mount := q.follow(q.host("osd")).(*auth.Network), q.follow(q.host("web")).(*auth.Network)
		mac := func(c cipher.Block, key wire.KeyID, ino int) (b [16]byte) {
			c.Encrypt(b[:], binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(key)), uint64(ino)))
			return b
		}
		const files = 2500 // several requests
		old, _, _ := osd.TicketCiphers()
		key := auth.IdentityOf(mount).Key
		var cached []*wire.FileTicket
		for ino := range files {
			cached = append(cached, &wire.FileTicket{MAC: mac(old, key, ino)})
		}
		cached = append(cached, &wire.FileTicket{MAC: mac(old, key+1, 0)})
		done := make(chan []*wire.FileTicket, 1)
		defer mount.HoldTickets(func(_ uint64, exchange func([]*wire.FileTicket) ([]*wire.FileTicket, error)) error {
			converted, err := exchange(cached)
			done <- converted
			return err
		})()

		q.retire(q.begin(), false)
		converted := <-done
		current, next, _ := osd.TicketCiphers()
		if next != nil || mac(current, key, 0) == cached[0].MAC {
			t.Fatal("the old secret is still in use")
		}
		for ino, got := range converted[:files] {
			if got.MAC != cached[ino].MAC || got.Next != mac(current, key, ino) {
				t.Fatalf("the ticket of inode %d is wrong", ino)
			}
		}
		if converted[files].Next != [16]byte{} {
			t.Error("the ticket of another key was converted")
		}
	})
}
