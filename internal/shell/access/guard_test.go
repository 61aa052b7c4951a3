package access

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

var (
	web   = &wire.Identity{Key: 1, Name: "web", Role: wire.RoleClient}
	other = &wire.Identity{Key: 2, Name: "other", Role: wire.RoleClient}
	admin = &wire.Identity{Key: 3, Name: "admin", Role: wire.RoleAdmin}
)

// stub is a guarded MDS that answers only statfs. Its listener vouches for the keys sent to next.
type stub struct {
	net.Listener
	t    *testing.T
	net  msgr.Network
	next chan *wire.Identity
	log  bytes.Buffer
}

func (s *stub) Accept() (net.Conn, error) {
	nc, err := s.Listener.Accept()
	if err != nil {
		return nil, err
	}
	g := msgr.Guard(nc)
	g.Admit(<-s.next, context.Background())
	return g, nil
}

func (s *stub) Frames(c *msgr.Conn, batch []msgr.Frame) {
	for _, f := range batch {
		if m, ok := f.Msg.(*wire.Request); ok && m.Op == wire.OpStatfs {
			s.check(c.Send(f.Tid, &wire.Reply{}))
		}
	}
}

func (s *stub) Closed(*msgr.Conn, error) {}

func (s *stub) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *stub) dial(id *wire.Identity) (*msgr.Caller, error) {
	s.next <- id
	return msgr.DialCaller(s.t.Context(), s.net, "mem:mds", msgr.Peer{Instance: id.Bind(wire.Instance{Kind: wire.KindClient})}, nil)
}

func (s *stub) connect(id *wire.Identity) *msgr.Caller {
	c, err := s.dial(id)
	s.check(err)
	return c
}

func withStub(t *testing.T, test func(*testing.T, *stub)) {
	synctest.Test(t, func(t *testing.T) {
		s := &stub{t: t, net: msgr.NewMemory(), next: make(chan *wire.Identity, 1)}
		var err error
		s.Listener, err = s.net.Listen("mem:mds")
		s.check(err)
		g := NewGuard(wire.KindMDS, zerolog.New(zerolog.SyncWriter(&s.log)).Level(zerolog.ErrorLevel))
		g.limits = limits{conns: 3, connsPerKey: 2, extraConns: 1, requests: 2, requestBytes: 4096}
		defer msgr.ServeWith(s, msgr.Peer{}, func(*msgr.Conn) msgr.Handler { return s }, msgr.Options{Screen: g.Screen, Features: wire.FeatureExtraConnection}).Close()
		test(t, s)
	})
}

func TestConnectionLimits(t *testing.T) {
	withStub(t, func(t *testing.T, s *stub) {
		refused := func(id *wire.Identity, want string) {
			if _, err := s.dial(id); !msgr.Refused(err) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		first := s.connect(web)
		s.connect(web)
		refused(web, `key "web" has reached its limit of 2`)
		s.next <- web
		self := msgr.Peer{Instance: wire.Instance{Kind: wire.KindTool}}
		if _, err := monc.Dial(t.Context(), monc.Config{Net: s.net, Addrs: []string{"mem:mds"}, Self: self}); !msgr.Refused(err) {
			t.Errorf("a monitor's client does not give up with the refusal: %v", err)
		}
		s.connect(other)
		refused(other, "limit of 3 client connections")
		refused(nil, "limit of 3 client connections")
		s.connect(admin)
		first.Close()
		synctest.Wait()
		s.connect(web)
	})
}

func TestExtraConnectionsHaveTheirOwnLimit(t *testing.T) {
	withStub(t, func(t *testing.T, s *stub) {
		extra := func() (*msgr.Conn, error) {
			s.next <- web
			self := msgr.Peer{Instance: web.Bind(wire.Instance{Kind: wire.KindClient})}
			return msgr.DialWith(t.Context(), s.net, "mem:mds", self, s, msgr.Options{Features: wire.FeatureExtraConnection})
		}
		first, err := extra()
		s.check(err)
		if _, err := extra(); !msgr.Refused(err) {
			t.Errorf("beyond the limit: %v", err)
		}
		s.connect(web)
		s.connect(web)
		first.Close()
		synctest.Wait()
		_, err = extra()
		s.check(err)
	})
}

func TestSilentStreamsLockNobodyOut(t *testing.T) {
	withStub(t, func(t *testing.T, s *stub) {
		streams := make([]net.Conn, 4096)
		for i := range streams {
			s.next <- web
			var err error
			streams[i], err = s.net.Dial(t.Context(), "mem:mds")
			s.check(err)
			synctest.Wait()
		}
		began := time.Now()
		s.connect(other)
		if _, err := streams[0].Read(make([]byte, 1)); !errors.Is(err, io.EOF) || time.Since(began) > 0 {
			t.Errorf("the oldest stream ends after %v with %v", time.Since(began), err)
		}
	})
}

func TestRequestAndFrameLimits(t *testing.T) {
	withStub(t, func(t *testing.T, s *stub) {
		c := s.connect(web)
		statfs := func(padding int, want syscall.Errno) {
			t.Helper()
			m, _, err := c.Call(t.Context(), &wire.Request{Op: wire.OpStatfs, Xval: make([]byte, padding)})
			s.check(err)
			if got := syscall.Errno(m.(*wire.Reply).Errno); got != want {
				t.Errorf("got %v, want %v", got, want)
			}
		}
		statfs(4096, syscall.EBUSY)
		for range 2 {
			statfs(3000, 0)
			s.check(c.Conn().Send(100, &wire.Request{}))
		}
		statfs(0, syscall.EBUSY)
		if _, _, err := c.Call(t.Context(), &wire.Request{}, []byte{1}); err == nil {
			t.Error("a frame with data does not end the connection")
		}
	})
}

func TestAuditSurvivesFloodsAndHangups(t *testing.T) {
	withStub(t, func(t *testing.T, s *stub) {
		for _, id := range []*wire.Identity{web, other, admin} {
			c := s.connect(id)
			for tid := range uint64(2 * refusalsPerMinute) {
				s.check(c.Conn().SendNow(tid, &wire.AdminCommand{Cmd: "trace-on"}))
			}
			synctest.Wait()
			c.Close()
		}
		synctest.Wait()
		for name, want := range map[string]int{"web": refusalsPerMinute, "other": refusalsPerMinute} {
			if got := strings.Count(s.log.String(), `"key":"`+name+`"`); got != want {
				t.Errorf("%d lines for key %s, want %d", got, name, want)
			}
		}
		if got := strings.Count(s.log.String(), resultUnknown); got != 2 {
			t.Errorf("%d lines for the two commands that were let in", got)
		}
	})
}
