package admin

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

func TestPoolReusesOnlyConnectionsThatAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRegistry()
		r.Register("echo", func(args json.RawMessage) (any, error) { return args, nil })
		r.Register("slow", func(json.RawMessage) (any, error) { time.Sleep(2 * time.Second); return "late", nil })
		r.Register("fail", func(json.RawMessage) (any, error) { return nil, errors.New("no") })
		network, self := msgr.NewMemory(), msgr.Peer{Instance: wire.Instance{Kind: wire.KindTool, Nonce: 1}}
		var dials atomic.Int64
		serve := func() *msgr.Server {
			l, err := network.Listen("mem:d")
			if err != nil {
				t.Fatal(err)
			}
			return msgr.ServeWith(l, self, r.Accept(func(*msgr.Conn) msgr.Handler { dials.Add(1); return &msgr.Caller{} }), msgr.Options{})
		}
		var p Pool
		call := func(cmd, arg string, wantDials int64) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			v, err := p.Call(ctx, network, "mem:d", self, cmd, []string{arg})
			if (err == nil) != (cmd == "echo") || err == nil && string(v) != `["`+arg+`"]` || dials.Load() != wantDials {
				t.Errorf("%s %s: %s, %v after %d dials", cmd, arg, v, err, dials.Load())
			}
		}
		server := serve()
		call("echo", "first", 1)
		call("fail", "", 1)
		call("echo", "after an error", 1)
		call("slow", "", 1)
		time.Sleep(2 * time.Second)
		call("echo", "after a timeout", 2)
		server.Close()
		server = serve()
		defer server.Close()
		call("echo", "after a restart", 3)
		time.Sleep(idleLimit + time.Second)
		call("echo", "after a pause", 4)
	})
}
