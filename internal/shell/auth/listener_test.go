package auth

import (
	"crypto/x509"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func daemonOf(seed *Seed, inner msgr.Network, name string) *Network {
	key := must(seed.AddKey(wire.Identity{Name: name, Role: wire.RoleDaemon}))
	return must(DaemonNetwork(inner, &conf.Config{AuthDaemonKey: key}, zerolog.Nop())).(*Network)
}

// A dialler would notice most of these itself, but the server must not rely on that.
func TestServerJudgesCertificates(t *testing.T) {
	seed := must(NewSeed(wire.UUID{1}))
	chain := func(seed *Seed, name string) []*x509.Certificate {
		c := daemonOf(seed, nil, name).own.current()
		return []*x509.Certificate{c.cert, c.ca}
	}
	future := chain(seed, "future") // the fake clock begins in 2000
	synctest.Test(t, func(t *testing.T) {
		expired := chain(seed, "expired")
		time.Sleep(defaultLifetime + time.Minute)
		server := daemonOf(seed, nil, "server")
		for want, presented := range map[string][]*x509.Certificate{
			"requires a key":          nil,
			"CA of another cluster":   chain(must(NewSeed(wire.UUID{1})), "foreign"),
			"states no identity":      {server.own.current().ca},
			`"expired" is valid from`: expired,
			"check the clocks":        future,
		} {
			if id, _, v := server.judge(presented); id != nil || !msgr.AuthFailed(v.err()) || !strings.Contains(v.Reason, want) {
				t.Errorf("got %v and %+v, want a refusal with %q", id, v, want)
			}
		}
	})
}

func TestDiallerNamesClockSkew(t *testing.T) {
	seed := must(NewSeed(wire.UUID{1}))
	future := daemonOf(seed, nil, "future").own.creds
	synctest.Test(t, func(t *testing.T) {
		inner := msgr.NewMemory()
		server := daemonOf(seed, inner, "server")
		server.own.creds = future
		server.ObserveMaps(seed.ring.Roster(false), nil)
		defer closeNow(t, must(server.Listen("mem:a")))
		_, err := daemonOf(seed, inner, "behind").Dial(t.Context(), "mem:a")
		if !msgr.AuthFailed(err) || !strings.Contains(err.Error(), "this host's clock says 2000-01-01") {
			t.Errorf("got %v", err)
		}
	})
}

func closeNow(t *testing.T, c io.Closer) {
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

func TestListenerWaitsForKeysAndShedsIdleConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seed, inner := must(NewSeed(wire.UUID{1})), msgr.NewMemory()
		n := daemonOf(seed, inner, "server")
		defer closeNow(t, must(n.Listen("mem:a")))
		if _, err := n.Dial(t.Context(), "mem:a"); err == nil {
			t.Error("admitted a peer before knowing which keys are revoked")
		}
		n.ObserveMaps(seed.ring.Roster(false), nil)
		var idle []net.Conn
		for range maxHandshakes {
			synctest.Wait()
			idle = append(idle, must(inner.Dial(t.Context(), "mem:a")))
		}
		began := time.Now()
		closeNow(t, must(n.Dial(t.Context(), "mem:a")))
		for i, want := range []time.Duration{0, handshakeTimeout} {
			if _, err := idle[i].Read(make([]byte, 1)); err == nil || time.Since(began) != want {
				t.Errorf("idle connection %d ended after %v with %v, want %v", i, time.Since(began), err, want)
			}
		}
	})
}
