package scratch

import (
	"context"
	"fmt"
	"math"
	"slices"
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
	// judgePeriod is the time between two looks at the room.
	judgePeriod = time.Second
	// reportDelay is how long a write may take to show in the map: OSDs report every second, and the
	// monitors record usage every five.
	reportDelay = 8 * time.Second
)

// target is the pool that a migration fills.
type target struct {
	id   uint32
	maps func() (*clustermap.OSDMap, *clustermap.FSMap)
	// askBacklog returns the data of the pool that is still replicated, and will need room for its shards.
	// Data rests for minutes before it is encoded, so the usage of the disks alone would come too late.
	askBacklog func(context.Context) (uint64, error)

	mu         sync.Mutex
	room       uint64   // as of the beginning of the last period
	unreported []period // within reportDelay, oldest first
}

// period counts the migration's own bytes between two looks at the room.
type period struct {
	began time.Time
	bytes uint64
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
	if osds.Pools[fs.MetaPool].Name == name {
		return 0, fmt.Errorf("the pool %q holds no file data: the data pools are %s", name, strings.Join(names, ", "))
	}
	for _, pool := range osds.Pools {
		if pool.Name == name {
			return 0, notDataPool(name)
		}
	}
	return 0, fmt.Errorf("there is no pool %.100q: the data pools are %s", name, strings.Join(names, ", "))
}

// takeRoom counts n more bytes as written to the pool, or returns ENOSPC if they would leave it nearly
// full. Near that point it waits until the cluster's reports include what the migration has written.
func (t *target) takeRoom(ctx context.Context, n uint64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for {
		if last := len(t.unreported) - 1; last < 0 || time.Since(t.unreported[last].began) >= judgePeriod {
			room, err := t.judge(ctx)
			if err != nil {
				return err
			}
			t.room = room
			t.unreported = slices.DeleteFunc(t.unreported, func(p period) bool { return time.Since(p.began) > reportDelay })
			t.unreported = append(t.unreported, period{began: time.Now()})
		}
		unreported := uint64(0)
		for _, p := range t.unreported {
			unreported += p.bytes
		}
		if unreported+n <= t.room {
			t.unreported[len(t.unreported)-1].bytes += n
			return nil
		}
		if n > t.room {
			return syscall.ENOSPC
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(judgePeriod):
		}
	}
}

// judge returns the room on the disks of the replicas or on those of the shards, whichever is less.
func (t *target) judge(ctx context.Context) (uint64, error) {
	osds, _ := t.maps()
	room := replicaRoom(osds.Space(t.id))
	shardRoom, hasShards := osds.ShardRoom(t.id)
	if !hasShards {
		return room, nil
	}
	if osds.Pools[t.id].Coding.Class != "" { // otherwise encoding frees more on those disks than it takes
		backlog, err := t.askBacklog(ctx)
		if err != nil {
			return 0, fmt.Errorf("%w: %w", errNoBacklog, err)
		}
		shardRoom -= min(backlog, shardRoom)
	}
	return min(room, shardRoom), nil
}

// replicaRoom does not go by Avail, which is 0 for all pools while any is full. Files must be able to leave
// that one.
func replicaRoom(s clustermap.PoolSpace) uint64 {
	if s.Limit == wire.NoOSD {
		return math.MaxUint64
	}
	free := float64(s.Avail + s.Reserve)
	return uint64(max(free-keptFreeShare*(free+float64(s.Used)), 0))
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
