package mds

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// One directory of many names, in one piece and divided: what a create costs the core, journal and longest step
// included, and what it takes to look one name up when nothing is cached.
//
//	go test -run - -bench LargeDirectory -benchtime 1x ./mds
func BenchmarkLargeDirectory(b *testing.B) {
	for _, names := range []int{100_000, 300_000} {
		for _, split := range []int{1 << 40, 10_000} {
			b.Run(fmt.Sprintf("names=%d/split=%d", names, split), func(b *testing.B) {
				for range b.N {
					largeDirectory(b, names, split)
				}
			})
		}
	}
}

func largeDirectory(b *testing.B, names, split int) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	br := newBench(b)
	br.r.cfg.DirSplit, br.r.cfg.DirMerge = split, split/64
	br.r.log.Normal.SegmentBytes = 2 << 20 // as in a daemon
	br.timed = true
	var m wire.Request
	for i := range names {
		m = wire.Request{Op: wire.OpCreate, Ino: wire.RootIno, Name: fmt.Sprintf("file-%d", i), Mode: 0o644, OpenFlags: oEXCL}
		br.do(&m)
	}
	b.ReportMetric(float64(br.inCore.Microseconds())/float64(names), "µs/create")
	b.ReportMetric(float64(br.longest.Microseconds())/1000, "ms/longest-step")
	b.ReportMetric(float64(br.longestMove.Microseconds())/1000, "ms/longest-move")
	b.ReportMetric(float64(br.r.log.End())/float64(names), "journal-B/create")
	b.ReportMetric(float64(br.r.Counts().MovedNames)/float64(names), "moved/create")
	br.writes = true
	br.step(Event{Kind: FromSession, Session: br.key, Msg: &wire.SessionClose{}})
	br.step(Event{Kind: Stop})

	next := &benchRank{b: b, store: br.store, key: 6, writes: true}
	cfg := br.r.cfg
	cfg.Create, cfg.Incarnation = false, 2
	next.r = New(cfg)
	next.step(Event{Kind: Start})
	next.step(Event{Kind: FromSession, Session: next.key, Msg: &wire.SessionOpen{Instance: wire.Instance{Kind: wire.KindClient, Nonce: uint64(next.key)}}})
	if next.r.State() != clustermap.RankActive {
		b.Fatalf("the next life is in state %d", next.r.State())
	}
	next.timed = true
	next.do(&wire.Request{Op: wire.OpLookup, Ino: wire.RootIno, Name: "file-77"})
	b.ReportMetric(float64(next.inCore.Microseconds())/1000, "ms/cold-lookup")
	b.ReportMetric(float64(next.asked), "reads/cold-lookup")
	b.ReportMetric(float64(next.r.cache.Used())/1e6, "MB/cold-lookup")
}
