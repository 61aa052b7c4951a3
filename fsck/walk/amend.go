package walk

import (
	"context"
	"fmt"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// amend appends an entry to the intact journal of a rank that is down. It takes the journal over as
// any new writer does, and returns its incarnation.
func amend(ctx context.Context, o Objects, pool uint32, rank wire.Rank, e *mds.EntryRecord) (journal.Incarnation, error) {
	t := &tail{o: o, pool: pool, rank: rank, each: func(journal.Pos, []byte) error { return nil }}
	if err := t.begin(ctx); err != nil {
		return 0, err
	}
	if err := t.follow(ctx); err != nil {
		return 0, err
	}
	end := t.cursor.Mark()
	for _, p := range journal.Pieces(journal.Wipe(end.Pos, journal.DefaultLimits)) {
		c := fsck.Change{Object: journalObject(pool, rank, p.Index), Remove: true}
		if p.Off > 0 {
			c.Remove, c.Size = false, new(uint64(p.Off))
		}
		if err := apply(ctx, o, &c); err != nil {
			return 0, err
		}
	}
	log := journal.NewWriter(end, max(t.head.Inc, end.Inc)+1, journal.DefaultLimits)
	header := journal.Header{Expire: t.head.Expire, Inc: log.Incarnation(), Start: end.Pos, Durable: end.Pos}
	steps := append([]func() error{writeHeader(ctx, o, pool, rank, header)}, writeEntries(ctx, o, pool, rank, log, e)...)
	for _, step := range steps {
		if err := step(); err != nil {
			return 0, err
		}
	}
	return header.Inc, nil
}

// writeEntries returns the steps that append entries to a journal.
func writeEntries(ctx context.Context, o Objects, pool uint32, rank wire.Rank, log *journal.Writer, entries ...*mds.EntryRecord) (steps []func() error) {
	for _, e := range entries {
		log.CommitSplit(append(log.Begin(), mds.EncodeRecord(e)...))
	}
	for off, b, ok := log.Next(); ok; off, b, ok = log.Next() {
		for _, p := range journal.Pieces(off, len(b)) {
			steps = append(steps, writeStep(ctx, o, journalObject(pool, rank, p.Index), wire.ObjWrite, p.Off, b[p.Skip:][:p.Len]))
		}
		log.Done(off)
	}
	return steps
}

func writeHeader(ctx context.Context, o Objects, pool uint32, rank wire.Rank, h journal.Header, also ...wire.ObjOp) func() error {
	return writeStep(ctx, o, headObject(pool, rank), wire.ObjWriteFull, 0, h.Encode(), also...)
}

func writeStep(ctx context.Context, o Objects, obj wire.ObjectID, kind wire.ObjOpKind, off int, b []byte, also ...wire.ObjOp) func() error {
	op := wire.ObjOp{Kind: kind, Off: uint64(off), Data: slices.Clone(b), DataLen: uint32(len(b))}
	return func() error {
		e, _, err := o.Do(ctx, obj, append([]wire.ObjOp{op}, also...))
		if err == nil && e != 0 {
			err = syscall.Errno(e)
		}
		if err != nil {
			return fmt.Errorf("write %v: %w", obj, err)
		}
		return nil
	}
}

// amendAll appends a repair's entries to the journals, and notes their new incarnations in lives.
func amendAll(ctx context.Context, o Objects, p fsck.Params, opt RepairOptions, m *fsck.Model, lives []life) error {
	for i, l := range lives {
		e := m.Amendment(l.Rank)
		if e == nil {
			continue
		}
		if err := opt.Allowed(); err != nil {
			return err
		}
		err := still(ctx, o, p, lives)
		if err == nil {
			lives[i].Inc, err = amend(ctx, o, p.MetaPool, l.Rank, e)
		}
		if err != nil {
			return fmt.Errorf("correct the subtree table of rank %d: %w", l.Rank, err)
		}
	}
	return nil
}
