package walk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// wreck is a damaged journal.
type wreck struct {
	fsck.Salvage
	objects []uint64 // the indexes of its objects, in order
	header  journal.Header
	noHead  bool
	mark    journal.Mark // after the last intact frame
	durable journal.Pos  // the highest position that is known to have been
	join    journal.Joiner
	last    wire.Time // of the last entry that had a time
	gaps    []gap
}

// gap is a run of lost frames.
type gap struct {
	frames        uint64 // 0: the end of the journal, with an unknown number
	after, before wire.Time
}

// salvage replaces all damaged journals by new ones, after writing their readable records to the
// objects. A journal changes only with the write of its header, so an interrupted salvage starts over.
func salvage(ctx context.Context, o Objects, p fsck.Params, opt RepairOptions, rep *Report) error {
	wrecks := map[wire.Rank]*wreck{}
	from := source{o: o, p: p, prog: opt.Progress, wrecks: wrecks}
	m, lives, err := readSteadily(ctx, from, &rep.Restarts)
	for dam := new(damage); errors.As(err, &dam); {
		if p.Runs(dam.rank) {
			return refuseIfAffected(dam.rank)
		}
		i := slices.IndexFunc(ranksOf(p), func(r fsck.Other) bool { return r.Rank == dam.rank })
		w := &wreck{Salvage: fsck.Salvage{Other: ranksOf(p)[i]}}
		if err := w.scan(ctx, o, p.MetaPool, copyPath(opt, w.Rank)); err != nil {
			return fmt.Errorf("read the damaged journal of rank %d: %w", w.Rank, err)
		}
		wrecks[w.Rank] = w
		m, lives, err = readSteadily(ctx, from, &rep.Restarts)
	}
	if err != nil {
		return err
	}
	salvaged := map[wire.Rank]*fsck.Salvage{}
	for rank, w := range wrecks {
		salvaged[rank] = &w.Salvage
	}
	m.EndHandovers(salvaged)
	steps := []func() error{func() error { return amendAll(ctx, o, p, opt, m, lives) }} // the intact journals
	for _, rank := range slices.Sorted(maps.Keys(wrecks)) {
		w := wrecks[rank]
		entries, lost := m.FinishSalvage(&w.Salvage)
		steps = append(steps, w.replace(ctx, o, p.MetaPool, entries)...)
		f := fsck.Damage(headObject(p.MetaPool, rank).String(), w.summary()+"; its readable bytes are in "+copyPath(opt, rank))
		f.Repaired = true
		rep.Findings = append(append(rep.Findings, f), lost...)
	}
	if err := refuseIfAffected(m.Affected()...); err != nil {
		return err
	}
	var records []func() error
	for _, c := range m.Changes() {
		records = append(records, func() error { return apply(ctx, o, &c) })
	}
	for i, step := range append(records, steps...) {
		if err := opt.Allowed(); err != nil {
			return err
		}
		if opt.Crash != nil && opt.Crash(i) {
			return ErrStopped
		}
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func copyPath(opt RepairOptions, rank wire.Rank) string {
	return fmt.Sprintf("%s.journal.%d", opt.UndoPath, rank)
}

func headObject(pool uint32, rank wire.Rank) wire.ObjectID {
	return wire.ObjectID{Pool: pool, Name: journal.HeadName(mds.JournalPrefix(rank))}
}

func journalObject(pool uint32, rank wire.Rank, index uint64) wire.ObjectID {
	return wire.ObjectID{Pool: pool, Name: journal.ObjectName(mds.JournalPrefix(rank), index)}
}

var errNewerFormat = errors.New("a newer version of Capstan has written it: repair with that version")

// scan reads all that is left of the journal, and copies it to a new file.
func (w *wreck) scan(ctx context.Context, o Objects, pool uint32, path string) (err error) {
	head := make([]byte, blockBytes)
	n, err := readAround(ctx, o, headObject(pool, w.Rank), 0, head)
	if err != nil {
		return err
	}
	if journal.NewerHeader(head[:n]) {
		return errNewerFormat
	}
	w.header, err = journal.DecodeHeader(head[:n])
	w.noHead, w.mark, w.durable, w.TablesLost = err != nil, w.header.Expire, w.header.Durable, true
	err = o.List(ctx, pool, func(objs []wire.PGObject, _, _ int) {
		for _, ob := range objs {
			if kind, index, rank := mds.MetaObject(ob.Name); kind == mds.MetaJournal && rank == w.Rank {
				w.objects = append(w.objects, index)
			}
		}
	})
	if err != nil {
		return err
	}
	slices.Sort(w.objects)
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Sync(), file.Close()) }()
	var run []byte // of consecutive objects
	for i, index := range w.objects {
		run = append(run, make([]byte, journal.ObjectBytes)...)
		b := run[len(run)-journal.ObjectBytes:]
		if n, err = readAround(ctx, o, journalObject(pool, w.Rank, index), 0, b); err != nil {
			return err
		}
		if _, err := file.Write(b[:n]); err != nil {
			return err
		}
		if i+1 < len(w.objects) && w.objects[i+1] == index+1 {
			continue
		}
		for frame, durable := range journal.Scan(run, journal.Pos((index+1)*journal.ObjectBytes)-journal.Pos(len(run))) {
			if err := w.add(frame, durable); err != nil {
				return err
			}
		}
		run = nil
	}
	if w.durable > w.mark.Pos {
		w.lose(0)
	}
	return nil
}

const blockBytes = 4096

// readAround fills b from an object, and returns where its bytes end. Unreadable blocks stay zero.
func readAround(ctx context.Context, o Objects, obj wire.ObjectID, off int, b []byte) (int, error) {
	e, res, err := o.Do(ctx, obj, []wire.ObjOp{{Kind: wire.ObjRead, Off: uint64(off), Len: uint64(len(b))}})
	switch errno := syscall.Errno(e); {
	case err != nil:
		return 0, fmt.Errorf("read %v: %w", obj, err)
	case errno == 0:
		return copy(b, res[0].Data), nil
	case errno == syscall.ENOENT, errno == syscall.EIO && len(b) <= blockBytes:
		return 0, nil
	case errno != syscall.EIO:
		return 0, fmt.Errorf("read %v: %w", obj, errno)
	}
	half := len(b) / 2
	first, err := readAround(ctx, o, obj, off, b[:half])
	if err != nil {
		return 0, err
	}
	second, err := readAround(ctx, o, obj, off+half, b[half:])
	if second > 0 {
		return half + second, err
	}
	return first, err
}

// add takes the next intact frame, unless it has expired or an earlier writer left it behind.
func (w *wreck) add(frame journal.Record, durable journal.Pos) error {
	if frame.Pos < w.mark.Pos || frame.Seq < w.mark.Seq || frame.Inc < w.mark.Inc ||
		frame.Pos >= w.header.Start && frame.Inc < w.header.Inc {
		return nil
	}
	if first := w.noHead && w.mark.Pos == 0; frame.Seq > w.mark.Seq && !first {
		w.lose(frame.Seq - w.mark.Seq)
		w.join = journal.Joiner{}
	}
	w.mark, w.durable = journal.Mark{Pos: frame.End, Seq: frame.Seq + 1, Inc: frame.Inc}, max(w.durable, durable)
	rec, complete, err := w.join.Add(frame)
	if !complete && err == nil {
		return nil
	}
	var e *mds.EntryRecord
	var at wire.Time
	if err == nil {
		e, at, err = decodeWhole(rec.Data)
	}
	switch {
	case errors.Is(err, errNewerFormat):
		return err
	case err != nil:
		w.lose(1)
		return nil
	}
	w.Entries, w.TablesLost = append(w.Entries, e), w.TablesLost && e.Tables == nil
	if n := len(w.gaps); n > 0 && w.gaps[n-1].before == (wire.Time{}) && w.last.Before(at) {
		w.gaps[n-1].before = at
	}
	w.last = wire.MaxTime(w.last, at)
	return nil
}

func (w *wreck) lose(frames uint64) {
	w.gaps, w.TablesLost = append(w.gaps, gap{frames: frames, after: w.last}), true
}

// decodeWhole decodes an entry, checks its records, and returns the latest change time in them.
func decodeWhole(b []byte) (e *mds.EntryRecord, at wire.Time, err error) {
	explain := func(b []byte, version byte, err error) error {
		if len(b) > 0 && b[0] > version { // its frame is intact, so this is what was written
			return errNewerFormat
		}
		return err
	}
	if e, err = mds.DecodeEntry(b); err != nil {
		return nil, at, explain(b, e.WireVersion(), err)
	}
	for _, x := range e.Dentries {
		rec, err := mds.DecodeDentry(x.Rec)
		if err != nil {
			return nil, at, explain(x.Rec, rec.WireVersion(), err)
		}
		if rec.Inode != nil {
			at = wire.MaxTime(at, rec.Inode.Ctime)
		}
	}
	for _, x := range e.Headers {
		h, err := mds.DecodeHeaderBytes(x.Rec)
		if err != nil {
			return nil, at, explain(x.Rec, h.WireVersion(), err)
		}
		at = wire.MaxTime(at, h.Ctime)
	}
	return e, at, nil
}

// summary says what was lost. It names at most ten gaps.
func (w *wreck) summary() string {
	parts := []string{fmt.Sprintf("%d entries were saved", len(w.Entries))}
	if w.noHead {
		parts = append(parts, "the header is lost, so losses at either end cannot be counted")
	} else if len(w.gaps) == 0 {
		parts = append(parts, "none is known to be lost")
	}
	when := func(word string, t wire.Time) string {
		if t == (wire.Time{}) {
			return ""
		}
		return " " + word + " " + time.Unix(t.Sec, int64(t.Nsec)).UTC().Format("2006-01-02T15:04:05.000Z")
	}
	for i, g := range w.gaps {
		if i == 10 {
			parts = append(parts, fmt.Sprintf("there are %d more gaps", len(w.gaps)-i))
			break
		}
		what := fmt.Sprintf("%d entries are lost", g.frames)
		if g.frames == 0 {
			what = fmt.Sprintf("at least %d bytes are lost at the end", w.durable-w.mark.Pos)
		}
		parts = append(parts, what+when("after", g.after)+when("before", g.before))
	}
	return strings.Join(parts, "; ")
}

// replace returns the steps that write a new journal past the old one, switch to it, and remove that.
func (w *wreck) replace(ctx context.Context, o Objects, pool uint32, entries []*mds.EntryRecord) (steps []func() error) {
	index := slices.Max(append([]uint64{uint64(w.durable) / journal.ObjectBytes}, w.objects...)) + 1
	start := journal.Mark{Pos: journal.Pos(index * journal.ObjectBytes), Seq: w.mark.Seq, Inc: max(w.mark.Inc, w.header.Inc)}
	log := journal.NewWriter(start, start.Inc+1, journal.DefaultLimits)
	steps = writeEntries(ctx, o, pool, w.Rank, log, entries...)
	header := journal.Header{Expire: start, Inc: log.Incarnation(), Start: start.Pos, Durable: log.End()}
	steps = append(steps, writeHeader(ctx, o, pool, w.Rank, header, w.marks()...))
	for _, index := range w.objects {
		steps = append(steps, func() error {
			return apply(ctx, o, &fsck.Change{Object: journalObject(pool, w.Rank, index), Remove: true})
		})
	}
	return steps
}
