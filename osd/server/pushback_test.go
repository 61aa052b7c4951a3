package server

import (
	"testing"
	"testing/synctest"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// When too many writes of clients wait, only the connections that bring more of them stop.
func TestPushBackStopsOnlyLargeWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pushBack
		p.adjust(osd.Backlog{ClientBytes: maxWaitingBytes})
		client, large := wire.Instance{Kind: wire.KindClient}, []msgr.Frame{{Data: make([]byte, osd.LendBelow)}}
		passed := make(chan bool, 1)
		go func() {
			p.pass(t.Context(), client, large)
			passed <- true
		}()
		p.pass(t.Context(), client, []msgr.Frame{{Data: []byte("small")}})
		p.pass(t.Context(), wire.Instance{Kind: wire.KindOSD}, large)
		p.pass(t.Context(), wire.Instance{Kind: wire.KindMDS}, large)
		synctest.Wait()
		if len(passed) > 0 {
			t.Error("a large write has passed")
		}
		p.adjust(osd.Backlog{})
		<-passed
	})
}
