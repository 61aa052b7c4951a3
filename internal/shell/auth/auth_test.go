package auth_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const day = 24 * time.Hour

var web = wire.Identity{Name: "web", Role: wire.RoleClient, Path: "/a b/&ro=0\xff", ReadOnly: true, RootSquash: true}

func TestRevocationEndsSessionsAndSurvivesRestart(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		d, key := q.serve(q.keys["a"]), q.create(web)
		revoked, other := make(ends, 1), make(ends, 1)
		check(t, q.session(q.network(key), revoked))
		got := *<-d.peers
		got.Key = 0
		if got != web {
			t.Errorf("the daemon sees %+v, want %+v", got, web)
		}
		check(t, q.session(q.network(q.keys["admin"]), other))

		check(t, q.as("admin").Revoke(q.ctx(), "web"))
		time.Sleep(time.Second)
		if len(d.ends) != 1 || len(revoked) != 1 || len(other) != 0 {
			t.Fatalf("ended: %d sessions at the daemon, %d revoked, %d other; want 1, 1, 0", len(d.ends), len(revoked), len(other))
		}
		if err := <-d.ends; !errors.Is(err, msgr.ErrDenied) {
			t.Errorf("the session ended with %v", err)
		}
		successor := q.create(web)
		q.stop("a", "b", "c")
		q.launch("a")
		wantError(t, q.connect(key), `key "web" was revoked`)
		q.start("b", "c")
		check(t, q.connect(successor))
		wantError(t, q.connect(key), `key "web" was revoked`)
		wantError(t, q.session(q.network(key), revoked), `key "web" was revoked`)
	})
}

func TestClusterReturnsAfterAllCertificatesExpired(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		key := q.create(web)
		gone := q.create(wire.Identity{Name: "gone", Role: wire.RoleClient})
		check(t, q.as("admin").Revoke(q.ctx(), "gone"))
		q.stop("a", "b", "c")
		time.Sleep(400 * day)
		q.start("b", "c")
		q.serve(q.keys["b"])
		check(t, q.session(q.network(key), make(ends, 1)))
		wantError(t, q.connect(gone), "was revoked")
	})
}

// The monitors are away when the first certificates expire, so only an early renewal helps.
func TestIdleDaemonRenewsBeforeExpiry(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		q.serve(q.keys["a"]).mons.Close()
		wake := time.Now().Add(20*day - 30*time.Second) // the daemon tries on the hour
		q.stop("a", "b", "c")
		time.Sleep(time.Until(wake))
		q.start("a", "b", "c")
		time.Sleep(40 * time.Second)
		key := q.create(web)
		q.stop("a", "b", "c")
		time.Sleep(15 * day)
		check(t, q.session(q.network(key), make(ends, 1)))
		wantError(t, q.session(q.network(q.keys["admin"]), make(ends, 1)), `renew the certificate of "admin"`)
	})
}

func TestWrongConfigurationsFailAtOnce(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		other, err := auth.NewSeed(clusterID)
		check(t, err)
		foreign, err := other.AddKey(web)
		check(t, err)
		key := q.create(web)
		q.serve(key)
		l, err := q.wire.Listen("mem:open")
		check(t, err)
		defer msgr.Serve(l, tool, func(*msgr.Conn) msgr.Handler { return make(ends, 1) }, zerolog.Nop()).Close()
		dial := func(key, addr string) error {
			_, err := q.network(key).Dial(q.ctx(), addr)
			return err
		}
		began := time.Now()
		for want, err := range map[string]error{
			"requires a key":           q.connect(""),
			"CA of another cluster":    q.connect(foreign),
			"does not use TLS":         dial(key, "mem:open"),
			"is no daemon":             dial(q.keys["admin"], "mem:daemon"),
			"this port is for daemons": dial(q.keys["admin"], "mem:a-raft"),
		} {
			wantError(t, err, want)
			if !msgr.AuthFailed(err) {
				t.Errorf("%v would be retried", err)
			}
		}
		if waited := time.Since(began); waited > time.Second {
			t.Errorf("the refusals took %v of the fake clock", waited)
		}
	})
}

func TestEnrolment(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		for _, want := range []string{"host", "host-2"} {
			e, err := auth.Enrol(q.ctx(), q.wire, q.token, "host", wire.RoleDaemon)
			check(t, err)
			if e.Name != want || e.Cluster != clusterID || len(e.Mons) != 3 {
				t.Errorf("enrolled as %s in %v with %v, want %s", e.Name, e.Cluster, e.Mons, want)
			}
			check(t, q.connect(e.Key))
			q.stop("a") // the token names only this monitor, which returns as a follower
			check(t, q.connect(e.Key))
			q.start("a")
		}
		enrol := func(token string, role wire.Role) error {
			_, err := auth.Enrol(q.ctx(), q.wire, token, "host", role)
			return err
		}
		other, err := auth.NewSeed(clusterID)
		check(t, err)
		foreign, err := other.AddToken(monAddrs, time.Hour)
		check(t, err)
		clients, err := q.as("admin").Token(q.ctx(), time.Hour, true)
		check(t, err)
		wantError(t, enrol(foreign, wire.RoleClient), "for another cluster")
		wantError(t, enrol(clients, wire.RoleDaemon), "for clients only")
		wantError(t, enrol(q.token, wire.RoleAdmin), "not administrators")
		for n := range len(clients) {
			wantError(t, enrol(clients[:n], wire.RoleClient), "join token")
		}
		time.Sleep(time.Minute)
		wantError(t, enrol(q.token, wire.RoleClient), "has expired")

		q.stop("a")
		check(t, enrol(clients, wire.RoleClient))
		list, err := q.as("admin").List(q.ctx())
		check(t, err)
		check(t, q.as("admin").Revoke(q.ctx(), list[len(list)-1].Name))
		wantError(t, enrol(clients, wire.RoleClient), "was revoked")
	})
}

func TestKeyCommandsCannotLockOutAdministrators(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		wantError(t, q.as("admin").Revoke(q.ctx(), "admin"), "cannot revoke itself")
		wantError(t, q.as("admin").Revoke(q.ctx(), "c"), `mon.c runs with key "c"`)
		q.stop("c")
		check(t, q.as("admin").Revoke(q.ctx(), "c"))
		time.Sleep(time.Second)
		_, err := q.network(q.keys["c"]).Dial(q.ctx(), "mem:a-raft")
		wantError(t, err, "was revoked")

		check(t, q.as("a").Revoke(q.ctx(), "admin"))
		replacement, err := q.as("a").Create(q.ctx(), wire.Identity{Name: "admin", Role: wire.RoleAdmin})
		check(t, err)
		check(t, q.connect(replacement.AuthKey))
	})
}

func TestBadKeyCommandsAreRefused(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		q.create(web)
		public := " " + strings.Repeat("ab", 32)
		for command, want := range map[string]string{
			"create web role=client" + public:            `"web" exists`,
			"create ../x role=client" + public:           "key name",
			"create x role=client&path=/a/../b" + public: "without . or ..",
			"create x role=client&path=a" + public:       "from the root",
			"create x role=admin&ro=1" + public:          "only a client key",
			"create x role=client&quota=1" + public:      "does not know",
			"create x ro=1" + public:                     "no role",
			"create x role=client abcd":                  "32 bytes",
			"token any -1h" + public:                     "from 1 second",
			"token any 1h abcd":                          "SHA-256",
			"revoke nobody":                              "no key or token",
			"revoke":                                     "unknown command",
			"":                                           "unknown command",
		} {
			_, err := q.as("admin")(q.ctx(), strings.Fields("auth "+command)...)
			wantError(t, err, want)
		}
		_, err := q.as("web").Token(q.ctx(), time.Hour, false)
		wantError(t, err, "web")
	})
}

func TestSeedMovesIntoSnapshots(t *testing.T) {
	withQuorum(t, func(t *testing.T, q *quorum) {
		q.create(web)
		time.Sleep(time.Second)
		if _, err := os.Stat(filepath.Join(q.dir, auth.SeedFile)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the seed remains: %v", err)
		}
		state, err := mon.DecodeState(q.running["a"].State().Encode())
		check(t, err)
		if k, ok := state.Keys.ByName("web"); !ok || k.Identity.Path != web.Path || len(state.Keys.CAKey) == 0 {
			t.Errorf("the snapshot has key %+v and %d bytes of CA key", k, len(state.Keys.CAKey))
		}
	})
}
