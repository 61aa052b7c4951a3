package walk

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/fsck/internal/recheck"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// recheck returns a verdict for each finding of a reading that still follows the journals. It waits as long
// as the pauses between all readings would take.
func (r *reading) recheck(ctx context.Context, all []recheck.Grounds) ([]recheck.Verdict, error) {
	if err := pause(ctx, (liveReadings-1)*livePause); err != nil {
		return nil, err
	}
	verdicts := make([]recheck.Verdict, len(all))
	failed, mended, err := r.probeAll(ctx, all)
	if err != nil || mended {
		return verdicts, err
	}
	watch := recheck.NewWatch(all)
	err = r.failure()
	if err == nil {
		err = r.journals.advance(ctx) // after the probes, since no object is ahead of its journal
	}
	if errors.Is(err, ErrMoved) || errors.Is(err, errOvertaken) {
		return verdicts, nil
	} else if err != nil {
		return nil, err
	}
	if err := r.journals.drain(ctx, r.prog, watch.Entry); err != nil {
		return nil, err
	}
	for i := range all {
		verdicts[i] = watch.Judge(&all[i], failed[i])
	}
	return verdicts, nil
}

// probeAll counts the probes of each finding that fail. mended says that something unreadable is readable now.
func (r *reading) probeAll(ctx context.Context, all []recheck.Grounds) (failed []int, mended bool, err error) {
	failed = make([]int, len(all))
	numbers := make([]int, len(all))
	for i := range numbers {
		numbers[i] = i
	}
	var mu sync.Mutex
	done := 0
	err = each(ctx, numbers, func(ctx context.Context, i int) error {
		readable := false
		for _, probe := range all[i].Probes {
			holds, err := r.probe(ctx, probe)
			if errors.Is(err, syscall.EIO) { // that shows no change
				continue
			} else if err != nil {
				return err
			}
			if !holds {
				failed[i]++
				readable = readable || probe.OfBadRecord()
			}
		}
		mu.Lock()
		defer mu.Unlock()
		mended = mended || readable
		done++
		r.prog("confirming findings", done, len(all))
		return nil
	})
	return failed, mended, err
}

// probe reports whether an object is still as the reading has seen it.
func (r *reading) probe(ctx context.Context, p recheck.Probe) (bool, error) {
	pool := metaPool{r.o, p.Object.Pool}
	switch p.Kind {
	case recheck.Exists, recheck.Absent:
		res, err := pool.do(ctx, p.Object.Name, wire.ObjOp{Kind: wire.ObjStat})
		if p.Kind == recheck.Absent {
			return res == nil, err
		}
		return res != nil && res[0].Size >= p.Size, err
	case recheck.IndexEntry:
		pairs, err := r.meta.get(ctx, mds.IndexObjectName(p.Ino), mds.IndexKey(p.Ino))
		if len(pairs) == 0 {
			return p.Entry == nil, err
		}
		at, bad := mds.DecodeIndex(pairs[0].Val)
		if bad != nil || p.Entry == nil {
			return bad != nil && p.Entry == nil, err
		}
		return at == *p.Entry, err
	case recheck.BadObject:
		return false, pool.pages(ctx, p.Object.Name, func(page) error { return nil })
	case recheck.BadHeader:
		res, err := pool.do(ctx, p.Object.Name, wire.ObjOp{Kind: wire.ObjGetXattrs})
		if res == nil {
			return false, err
		}
		_, bad := mds.DecodeHeader(res[0].Pairs)
		return bad != nil, nil
	case recheck.BadDentry:
		pairs, err := pool.get(ctx, p.Object.Name, mds.DentryKey(p.Name))
		if len(pairs) == 0 {
			return false, err
		}
		_, bad := mds.DecodeDentry(pairs[0].Val)
		return bad != nil, err
	}
	return false, fmt.Errorf("unknown kind of probe %d", p.Kind)
}
