package auth_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// keyMeter is a subscriber of the monitor that counts the bytes of the keys that it gets.
type keyMeter struct {
	tb      testing.TB
	conn    *msgr.Conn
	bytes   atomic.Int64
	replied chan struct{}
}

func (m *keyMeter) Frames(_ *msgr.Conn, batch []msgr.Frame) {
	for _, frame := range batch {
		if maps, ok := frame.Msg.(*wire.MonMaps); ok && (maps.Keys != nil || maps.KeyChange != nil) {
			encoded, err := wire.Append(nil, &wire.MonMaps{Keys: maps.Keys, KeyChange: maps.KeyChange})
			if err != nil {
				m.tb.Error(err)
			}
			m.bytes.Add(int64(len(encoded)))
		}
		if frame.Tid != 0 {
			m.replied <- struct{}{}
		}
	}
}

func (m *keyMeter) Closed(*msgr.Conn, error) {}

// take returns the count since the last call, including all that the monitor has sent by now.
func (m *keyMeter) take() int64 {
	must(m.tb, m.conn.SendNow(1, &wire.MonCommand{})) // its refusal follows them
	<-m.replied
	return m.bytes.Swap(0)
}

func meterOf(tb testing.TB, env *connect.Env, kind wire.Kind, addr string) *keyMeter {
	m := &keyMeter{tb: tb, replied: make(chan struct{}, 2)}
	var err error
	m.conn, err = msgr.Dial(tb.Context(), env.Net, addr, msgr.Peer{Cluster: env.Conf.Cluster, Instance: connect.NewInstance(kind, 1)}, m)
	must(tb, err)
	tb.Cleanup(func() { m.conn.Close() })
	must(tb, m.conn.SendNow(0, &wire.MonSubscribe{}))
	return m
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// attachments is a monitor with the keys of volumes on 500 nodes, and one daemon and one mount that listen to it.
type attachments struct {
	admin         auth.Admin
	daemon, mount *keyMeter
}

func attachment(n int) wire.Identity {
	volume := fmt.Sprintf("pvc-%036d", n/500)
	return wire.Identity{Name: fmt.Sprintf("volume.%s@node%03d", volume, n%500), Role: wire.RoleClient, Path: "/volumes/" + volume}
}

func newAttachments(tb testing.TB, count int) attachments {
	keys := make([]keyring.Key, count)
	for n := range keys {
		public := sha256.Sum256(fmt.Append(nil, n))
		keys[n] = keyring.Key{Identity: attachment(n), Public: public[:], Private: public[:]}
	}
	monitor := clustertest.PrivateMonitorWith(tb, keys)
	settings := *monitor.Env.Conf
	settings.AuthDaemonKey, settings.AuthKey = "", monitor.AdminKey
	tool, err := connect.NewEnv(&settings, zerolog.Nop())
	must(tb, err)
	admin := auth.Admin(tool.MonCommand)
	issued, err := admin.Shared(tb.Context(), attachment(count))
	must(tb, err)
	mount, err := connect.NewEnv(issued, zerolog.Nop())
	must(tb, err)
	return attachments{admin, meterOf(tb, monitor.Env, wire.KindOSD, monitor.Addr()), meterOf(tb, mount, wire.KindClient, monitor.Addr())}
}

// cycle makes the calls of the CSI controller for one attach and its detach.
func (a attachments) cycle(ctx context.Context) error {
	id := attachment(keyring.MaxKeys)
	if _, err := a.admin.Shared(ctx, id); err != nil {
		return err
	}
	found, err := a.admin.Search(ctx, auth.KeyFilter{NamePrefix: id.Name})
	if err == nil && len(found) != 1 {
		err = fmt.Errorf("the search for %s found %v", id.Name, found)
	}
	return errors.Join(err, a.admin.Revoke(ctx, id.Name))
}

func TestAnAttachSendsOnlyItsOwnKey(t *testing.T) {
	a := newAttachments(t, keyring.FewKeys+1)
	a.daemon.take()
	a.mount.take()
	must(t, a.cycle(t.Context()))
	if daemon, mount := a.daemon.take(), a.mount.take(); daemon == 0 || daemon > 4096 || mount != 0 {
		t.Errorf("a daemon got %d bytes of keys, and a mount %d", daemon, mount)
	}
	all, err := a.admin.Search(t.Context(), auth.KeyFilter{NamePrefix: "volume."})
	if err != nil || len(all) != keyring.FewKeys+2 {
		t.Errorf("%d keys are listed: %v", len(all), err)
	}
}

// BenchmarkAttachments measures an attach and its detach beside many others.
func BenchmarkAttachments(b *testing.B) {
	for _, count := range []int{1000, 100_000} {
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			a := newAttachments(b, count)
			atStart := a.daemon.take()
			a.mount.take()
			for b.Loop() {
				must(b, a.cycle(b.Context()))
			}
			b.ReportMetric(float64(atStart), "B/daemon-start")
			b.ReportMetric(float64(a.daemon.take())/float64(b.N), "B/daemon/op")
			b.ReportMetric(float64(a.mount.take())/float64(b.N), "B/mount/op")
		})
	}
}
