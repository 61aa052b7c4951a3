package mds

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/sim/objects"
	"github.com/capstan-fs/capstan/wire"
)

// BenchmarkFailover measures a successor's work until it is active, with b.N files in directories of
// 1000, and an object store in memory. Run it with -benchtime 1000000x.
func BenchmarkFailover(b *testing.B) {
	for _, c := range []struct{ warm, caps bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		b.Run(fmt.Sprintf("warm=%v/caps=%v", c.warm, c.caps), func(b *testing.B) {
			cfg := Config{MetaPool: 1, DataPool: 2, Create: true, Incarnation: 1, InoRanges: []uint64{1}, LogLevel: LogError, CacheBytes: 1 << 40}
			br := &benchRank{b: b, store: &world{t: b, store: objects.Store{}}, key: 5, writes: true, r: New(cfg)}
			if c.warm {
				br.store.standby = NewStandby(cfg)
			}
			declared := br.fill(b.N)
			if !c.caps {
				declared = nil
			}
			journal := br.r.log.Size()
			cfg.Create, cfg.Incarnation, cfg.Epoch, br.r = false, 2, 2, nil
			runtime.GC()
			b.ResetTimer()
			br.failOver(cfg, declared)
			b.ReportMetric(float64(b.Elapsed())/float64(time.Millisecond), "ms")
			b.ReportMetric(float64(journal)/(1<<20), "journal-MiB")
		})
	}
}

// fill creates n files, and returns idle caps on them in no order.
func (br *benchRank) fill(n int) []wire.ReconnectCap {
	br.step(Event{Kind: Start})
	br.step(Event{Kind: FromSession, Session: br.key, Msg: &wire.SessionOpen{Instance: wire.Instance{Kind: wire.KindClient, Nonce: uint64(br.key)}}})
	var dir wire.Ino
	declared := map[wire.ReconnectCap]bool{}
	for i := range n {
		name := fmt.Sprint("file-", i)
		if i%1000 == 0 {
			dir = br.do(&wire.Request{Op: wire.OpMkdir, Ino: wire.RootIno, Name: name, Mode: 0o755}).Target.Ino
			for br.store.standby != nil && !br.store.follow() {
			}
		}
		ino := br.do(&wire.Request{Op: wire.OpCreate, Ino: dir, Name: name, Mode: 0o644, OpenFlags: oEXCL}).Target.Ino
		declared[wire.ReconnectCap{Ino: ino, Parent: dir, Name: name, Issued: issuer.IdleCaps}] = true
	}
	var list []wire.ReconnectCap
	for c := range declared {
		list = append(list, c)
	}
	return list
}

func (br *benchRank) failOver(cfg Config, declared []wire.ReconnectCap) {
	if s := br.store.standby; s == nil {
		br.r = New(cfg)
	} else {
		for !br.store.follow() {
		}
		br.r = s.Promote(cfg)
	}
	br.step(Event{Kind: Start})
	for part := range slices.Chunk(declared, 1000) {
		br.step(Event{Kind: FromSession, Session: br.key, Msg: &wire.Reconnect{Caps: part}})
	}
	br.step(Event{Kind: FromSession, Session: br.key, Msg: &wire.Reconnect{Last: true}})
	if br.r.State() != clustermap.RankActive || br.r.cache.NumCaps() != len(declared) {
		br.b.Fatalf("the rank is %v with %d caps", br.r.State(), br.r.cache.NumCaps())
	}
}
