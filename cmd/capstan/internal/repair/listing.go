package repair

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const (
	listPage    = 4096
	listLanes   = 32  // OSDs that are asked at a time; each has one page in flight
	listRetries = 100 // of a PG that has no active primary at the moment
	listPause   = 200 * time.Millisecond
	listTimeout = 10 * time.Second // for one page
)

// List implements walk.Objects. It calls each for one page at a time, in no order of the PGs.
func (s *objectStore) List(ctx context.Context, pool uint32, each func([]wire.PGObject, int, int)) error {
	return (&poolListing{store: s, each: each}).run(ctx, pool, listLanes)
}

// ListDamaged implements walk.DamagedObjects.
func (s *objectStore) ListDamaged(ctx context.Context, pool uint32, each func([]wire.PGObject, int, int)) error {
	return (&poolListing{store: s, ifDamaged: true, each: each}).run(ctx, pool, listLanes)
}

// poolListing asks the primary of each PG of a pool for the PG's objects.
type poolListing struct {
	store     *objectStore
	ifDamaged bool

	mu           sync.Mutex // guards the counts, and is held during each
	each         func(objs []wire.PGObject, begun, total int)
	begun, total int // PGs
}

// cursor is a position in a PG: the last name listed, and the pool's PG count at that time.
type cursor struct {
	pg    wire.PGID
	after string
	pgNum uint32
}

// run gives all PGs of one primary to one lane, so that they share a connection and no OSD gets two requests.
func (l *poolListing) run(ctx context.Context, pool uint32, lanes int) error {
	m, byPrimary := l.store.mon.OSDMap(), map[wire.OSDID][]cursor{}
	for _, pg := range m.PGIDs() {
		if primary := m.PGs[pg].Primary; pg.Pool == pool {
			byPrimary[primary] = append(byPrimary[primary], cursor{pg: pg, pgNum: m.Pools[pool].PGNum})
			l.total++
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(lanes)
	for _, primary := range slices.Sorted(maps.Keys(byPrimary)) {
		group.Go(func() error { return (&lane{poolListing: l, queue: byPrimary[primary]}).drain(ctx) })
	}
	return group.Wait()
}

// lane lists some PGs one after the other. It keeps its connection while the primary stays the same.
type lane struct {
	*poolListing
	queue  []cursor
	caller *msgr.Caller // may be nil
	callee wire.Instance
}

func (l *lane) drain(ctx context.Context) error {
	defer l.hangUp()
	for i := 0; i < len(l.queue); i++ {
		l.mu.Lock()
		l.begun++
		l.mu.Unlock()
		if err := l.listPG(ctx, l.queue[i]); err != nil {
			return fmt.Errorf("list the objects of pg %v: %w", l.queue[i].pg, err)
		}
	}
	return nil
}

// listPG queues the children of a PG that splits meanwhile. They are listed from the position reached.
func (l *lane) listPG(ctx context.Context, at cursor) error {
	for {
		page, err := l.awaitPage(ctx, at)
		if err != nil {
			return err
		}
		children := clustermap.SplitInto(at.pg, at.pgNum, page.PGNum)
		for _, child := range children {
			l.queue = append(l.queue, cursor{pg: child, after: at.after, pgNum: page.PGNum})
		}
		l.mu.Lock()
		l.total += len(children)
		l.each(page.Objects, l.begun, l.total)
		l.mu.Unlock()
		if !page.More || len(page.Objects) == 0 {
			return nil
		}
		at.after, at.pgNum = page.Objects[len(page.Objects)-1].Name, page.PGNum
	}
}

func (l *lane) awaitPage(ctx context.Context, at cursor) (*wire.PGListed, error) {
	for try := 0; ctx.Err() == nil; try++ {
		page, err := l.askPrimary(ctx, at)
		if err == nil || try == listRetries {
			return page, err
		}
		l.hangUp()
		select {
		case <-time.After(listPause):
		case <-ctx.Done():
		}
	}
	return nil, ctx.Err()
}

func (l *lane) askPrimary(ctx context.Context, at cursor) (*wire.PGListed, error) {
	m := l.store.mon.OSDMap()
	cfg, _ := m.Config(at.pg)
	primary, known := m.OSD(cfg.Primary)
	if !known || !primary.Up {
		return nil, errors.New("it has no primary now")
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	if err := l.connect(ctx, primary); err != nil {
		return nil, err
	}
	answer, _, err := l.caller.Call(ctx, &wire.PGList{PG: at.pg, After: at.after, Max: listPage, IfDamaged: l.ifDamaged})
	if err != nil {
		return nil, err
	}
	switch page, isPage := answer.(*wire.PGListed); {
	case !isPage:
		return nil, fmt.Errorf("osd.%d answers %v", primary.ID, answer.WireType())
	case page.Errno != 0:
		return nil, fmt.Errorf("osd.%d is not its active primary", primary.ID)
	case page.PGNum < at.pgNum:
		return nil, fmt.Errorf("its primary has not heard of %d PGs", at.pgNum)
	default:
		return page, nil
	}
}

func (l *lane) connect(ctx context.Context, osd clustermap.OSD) (err error) {
	if l.caller == nil || l.callee != osd.Instance {
		l.hangUp()
		l.caller, err = l.store.caller(ctx, osd)
		l.callee = osd.Instance
	}
	return err
}

func (l *lane) hangUp() {
	if l.caller != nil {
		l.caller.Close()
		l.caller = nil
	}
}
