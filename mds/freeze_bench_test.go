package mds

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/wire"
)

// What a rank is busy with while it hands a tree over of which a client has looked at everything: the longest step is
// what a request waits for besides. The client answers one question after the other, as a mount does.
//
//	go test -run - -bench HandOver -benchtime 1x ./mds
func BenchmarkHandOver(b *testing.B) {
	for _, files := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint("files=", files), func(b *testing.B) {
			for range b.N {
				benchHandOver(b, files)
			}
		})
	}
}

func benchHandOver(b *testing.B, files int) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	rk := newRanks(b, 1, 2)
	for _, w := range rk.w {
		w.r.cfg.Check, w.r.log.Normal.SegmentBytes = false, 2<<20
		w.r.cache.SetLimit(1 << 40)
	}
	u := rk.user()
	d := u.mkdir(root, "d")
	for i := range files / 100 {
		sub := u.mkdir(d, fmt.Sprint("d", i))
		for j := range 99 {
			u.create(sub, fmt.Sprint("f", j))
		}
	}
	rk.rest()
	steps := map[migrate.Phase]time.Duration{}
	w := rk.w[0]
	w.timed = func(took time.Duration) {
		p := w.r.migrator.Phase(d)
		steps[p] = max(steps[p], took)
	}
	tid := u.c[0].ask(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: pinXattr, Xval: []byte("1")})
	w.until("the pin", func() bool { return u.c[0].replies[tid] != nil })
	w.timed = nil
	for p, name := range []string{"gone", "read", "recall", "flush", "drain", "trim", "ready", "offered", "answered"} {
		b.ReportMetric(float64(steps[migrate.Phase(p)].Microseconds())/1000, "ms/"+name)
	}
}
