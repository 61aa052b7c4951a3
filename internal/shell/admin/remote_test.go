package admin

import (
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

func TestRemoteCommands(t *testing.T) {
	long := strings.Repeat("0123456789", pieceBytes/4)
	started, release := make(chan struct{}), make(chan struct{})
	r := NewRegistry()
	r.Register("long", func(json.RawMessage) (any, error) { return long, nil })
	r.Register("block", func(json.RawMessage) (any, error) {
		started <- struct{}{}
		<-release
		return nil, errors.New("a\nb")
	})
	serve := func() func(cmd string) (json.RawMessage, error) {
		network, self := msgr.NewMemory(), msgr.Peer{Instance: wire.Instance{Kind: wire.KindTool, Nonce: 1}}
		l, err := network.Listen("mem:d")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(msgr.ServeWith(l, self, r.Accept(func(*msgr.Conn) msgr.Handler { return &msgr.Caller{} }), msgr.Options{}).Close)
		return func(cmd string) (json.RawMessage, error) {
			return CallRemote(t.Context(), network, "mem:d", self, cmd, nil)
		}
	}
	if v, err := serve()("long"); err != nil || string(v) != strconv.Quote(long) {
		t.Errorf("a result of several frames: %d bytes, %v", len(v), err)
	}

	call := serve()
	var wg sync.WaitGroup
	for range maxRunning {
		wg.Go(func() {
			if _, err := call("block"); err == nil || err.Error() != `block: a\nb` {
				t.Errorf("a failed command: %v", err)
			}
		})
		<-started
	}
	if _, err := call("help"); err == nil || !strings.Contains(err.Error(), "running already") {
		t.Errorf("a command beyond the limit: %v", err)
	}
	close(release)
	wg.Wait()
}
