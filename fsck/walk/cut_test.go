package walk

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// revivedPool adds the objects of a closed PG to a tree whose files have one byte each.
type revivedPool struct {
	*synthetic
	objects []wire.ObjectID
	// The first object answers with these.
	statErrno, cutErrno syscall.Errno

	mu  sync.Mutex
	cut map[wire.ObjectID]wire.ObjOpKind
}

const otherPool = 3

func revivedWith(t *testing.T, pool uint32) *revivedPool {
	return &revivedPool{synthetic: newSynthetic(t, 1), cut: map[wire.ObjectID]wire.ObjOpKind{},
		objects: []wire.ObjectID{wire.DataObject(pool, fileIno(0, 1), 0), wire.DataObject(pool, fileIno(0, 2), 0)}}
}

func (p *revivedPool) List(ctx context.Context, pool uint32, each func([]wire.PGObject, int, int)) error {
	if pool != p.objects[0].Pool {
		return p.synthetic.List(ctx, pool, each)
	}
	for _, o := range p.objects {
		each([]wire.PGObject{{Name: o.Name, Size: 100}}, 1, 1)
	}
	return nil
}

func (p *revivedPool) Do(ctx context.Context, obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult, error) {
	if !slices.Contains(p.objects, obj) {
		return p.synthetic.Do(ctx, obj, ops)
	}
	version, last := wire.Version{Interval: 1, N: 1}, ops[len(ops)-1].Kind
	switch first := obj == p.objects[0]; {
	case last == wire.ObjStat && first && p.statErrno != 0:
		return uint32(p.statErrno), nil, nil
	case last == wire.ObjStat:
		return 0, []wire.ObjResult{{Version: version}}, nil
	case ops[0].AssertN != version:
		return uint32(syscall.ERANGE), nil, nil
	case first && p.cutErrno != 0:
		return uint32(p.cutErrno), nil, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cut[obj] = last
	return 0, nil, nil
}

func (p *revivedPool) cutSurvivors(t *testing.T, others ...clustermap.Loss) (*OnlineReport, error) {
	params := syntheticParams
	params.AddedPools = []uint32{otherPool}
	l, err := withSnapshots(t.Context(), p, params)
	if err != nil {
		t.Fatal(err)
	}
	l.losses = append(others, clustermap.Loss{PG: wire.PGID{Pool: p.objects[0].Pool}, PGNum: 1, Closed: true})
	rep := &OnlineReport{}
	return rep, l.cutSurvivors(t.Context(), func(string, int, int) {}, rep)
}

func TestAnObjectThatCannotBeCutIsNamed(t *testing.T) {
	for name, c := range map[string]struct {
		stat, cut syscall.Errno
		left      int
		err       error
	}{
		"its stat fails":       {stat: syscall.EIO, left: 1},
		"its cut fails":        {cut: syscall.EIO, left: 1},
		"it has gone":          {stat: syscall.ENOENT},
		"it has changed":       {cut: syscall.ERANGE},
		"its stat is refused":  {stat: syscall.EACCES, err: syscall.EACCES},
		"its cut has no space": {cut: syscall.ENOSPC, err: syscall.ENOSPC},
	} {
		t.Run(name, func(t *testing.T) {
			p := revivedWith(t, syntheticParams.DataPool)
			p.statErrno, p.cutErrno = c.stat, c.cut
			rep, err := p.cutSurvivors(t)
			if !errors.Is(err, c.err) || len(rep.Left) != c.left {
				t.Fatalf("the repair ends with %v, and has left %q", err, rep.Left)
			}
			if err == nil && (rep.CutObjects != 1 || p.cut[p.objects[1]] != wire.ObjTruncate) {
				t.Errorf("it counts %d objects, and has done %v", rep.CutObjects, p.cut)
			}
		})
	}
}

func TestARevivalRemovesTheObjectsOfAFileThatHasLeftThePool(t *testing.T) {
	p := revivedWith(t, otherPool)
	if _, err := p.cutSurvivors(t); err != nil || p.cut[p.objects[0]] != wire.ObjRemove || p.cut[p.objects[1]] != wire.ObjRemove {
		t.Errorf("the repair has done %v, and ends with %v", p.cut, err)
	}

	p = revivedWith(t, otherPool)
	if _, err := p.cutSurvivors(t, clustermap.Loss{PG: wire.PGID{Pool: syntheticParams.DataPool}, PGNum: 1}); err != nil || len(p.cut) > 0 {
		t.Errorf("although the files' own objects were lost, the repair has done %v, and ends with %v", p.cut, err)
	}
}
