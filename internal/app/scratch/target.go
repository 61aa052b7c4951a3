package scratch

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/rate"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// maxBytesInFlight limits the pieces that are being copied. Each is in memory twice.
	maxBytesInFlight = 64 << 20
	// A migration leaves this share of a pool free. At 5 %, the writes of programs would fail.
	keptFreeShare = 0.1
)

// target is the pool that a migration fills.
type target struct {
	id   uint32
	maps func() (*clustermap.OSDMap, *clustermap.FSMap)

	mu      sync.Mutex
	epoch   wire.Epoch // of the map by which tooFull was judged
	tooFull bool
}

func notDataPool(name string) error {
	return fmt.Errorf("the keys of mounts and volumes cannot reach the pool %q, because it is no data pool: "+
		"`capstan fs add-data-pool` makes it one", name)
}

func findDataPool(maps func() (*clustermap.OSDMap, *clustermap.FSMap), name string) (uint32, error) {
	osds, fs := maps()
	var names []string
	for _, id := range fs.DataPools() {
		if osds.Pools[id].Name == name {
			return id, nil
		}
		names = append(names, osds.Pools[id].Name)
	}
	for _, pool := range osds.Pools {
		if pool.Name == name {
			return 0, notDataPool(name)
		}
	}
	return 0, fmt.Errorf("there is no pool %.100q: the data pools are %s", name, strings.Join(names, ", "))
}

// checkRoom returns ENOSPC once the pool is nearly full, by the usage that the map records.
func (t *target) checkRoom() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if osds, _ := t.maps(); osds.Epoch != t.epoch {
		t.epoch = osds.Epoch
		t.tooFull = nearlyFull(osds.Space(t.id))
	}
	if t.tooFull {
		return syscall.ENOSPC
	}
	return nil
}

// nearlyFull does not go by Avail, which is 0 for all pools while any is full. Files must be able to leave
// that one.
func nearlyFull(s clustermap.PoolSpace) bool {
	free := float64(s.Avail + s.Reserve)
	return s.Limit != wire.NoOSD && free < keptFreeShare*(free+float64(s.Used))
}

// throttle limits the memory and the rate of a migration.
type throttle struct {
	room  *semaphore.Weighted
	began time.Time

	mu     sync.Mutex
	bucket *rate.Bucket // nil: no limit
}

func newThrottle(bytesPerSecond uint64) *throttle {
	t := &throttle{room: semaphore.NewWeighted(maxBytesInFlight), began: time.Now()}
	if bytesPerSecond > 0 {
		t.bucket = &rate.Bucket{}
		t.bucket.SetShare(0, float64(bytesPerSecond))
	}
	return t
}

// admit waits until n bytes may be copied.
func (t *throttle) admit(ctx context.Context, n uint64) (done func(), _ error) {
	if err := t.pay(ctx, n); err != nil {
		return nil, err
	}
	if t.room.Acquire(ctx, int64(n)) != nil {
		return nil, context.Cause(ctx)
	}
	return func() { t.room.Release(int64(n)) }, nil
}

func (t *throttle) pay(ctx context.Context, n uint64) error {
	if t.bucket == nil {
		return nil
	}
	t.mu.Lock()
	t.bucket.Charge(int64(time.Since(t.began)), n)
	mark := t.bucket.Mark()
	t.mu.Unlock()
	for {
		t.mu.Lock()
		delay := t.bucket.Delay(int64(time.Since(t.began)), mark)
		t.mu.Unlock()
		if delay == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(time.Duration(delay)):
		}
	}
}
