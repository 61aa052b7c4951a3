package monc

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// A busy host can take seconds to decode a large map. A new connection could cost it another copy.
func TestAClientDoesNotBlameTheMonitorForItsOwnDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := msgr.NewMemory()
		l, err := net.Listen("mem:a")
		if err != nil {
			t.Fatal(err)
		}
		var monitor stubMonitor
		monitor.answer(mapsWithRankAt(1, "mem:rank"))
		defer msgr.Serve(l, msgr.Peer{Addr: "mem:a"}, func(*msgr.Conn) msgr.Handler { return &monitor }, zerolog.Nop()).Close()
		c, err := Dial(t.Context(), Config{Net: net, Addrs: []string{"mem:a"}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.OnMaps(func(_ *clustermap.OSDMap, fs *clustermap.FSMap) {
			if fs.Epoch == 2 {
				monitor.answer(nil) // a second reader would wait for this callback's lock
				time.Sleep(10 * time.Second)
				monitor.answer(&wire.MonMaps{})
			}
		})
		monitor.answer(mapsWithRankAt(2, "mem:rank"))
		time.Sleep(20 * time.Second)
		if closed := monitor.closed.Load(); closed > 0 || c.FSMap().Epoch != 2 {
			t.Errorf("the client has hung up %d times, and has FSMap %d", closed, c.FSMap().Epoch)
		}
	})
}
