package walk

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/rankjournal"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// ErrMoved ends a reading during which a daemon took a rank that was down, or did not continue the
// journal as it was read; errOvertaken one that was slower than the rank trims its journal.
var (
	ErrMoved     = errors.New("the rank was given to another daemon meanwhile")
	errOvertaken = errors.New("the rank trimmed its journal faster than it was read")
)

// damage says that the journal itself is what is wrong.
type damage struct {
	rank wire.Rank
	err  error
}

func (d *damage) Error() string { return d.err.Error() }
func (d *damage) Unwrap() error { return d.err }

// tail reads a rank's journal on and on.
type tail struct {
	o       Objects
	pool    uint32
	rank    wire.Rank
	live    bool
	revived bool
	each    func(at journal.Pos, entry []byte) error

	head   journal.Header
	cursor rankjournal.Cursor // read up to here
}

// begin finds the journal.
func (t *tail) begin(ctx context.Context) (err error) {
	if t.head, err = readHead(ctx, t.o, t.pool, t.rank); err != nil {
		return err
	}
	t.cursor = rankjournal.At(t.head.Expire)
	return nil
}

func readHead(ctx context.Context, o Objects, pool uint32, rank wire.Rank) (h journal.Header, err error) {
	obj, ops := rankjournal.Location{Pool: pool, Rank: rank}.HeaderRead()
	e, res, err := o.Do(ctx, obj, ops)
	switch {
	case err != nil:
		return h, fmt.Errorf("read %v: %w", obj, err)
	case e != 0:
		return h, &damage{rank, fmt.Errorf("read %v: %w", obj, syscall.Errno(e))}
	}
	if h, err = journal.DecodeHeader(res[0].Data); err != nil {
		return h, &damage{rank, fmt.Errorf("%v: %w", obj, err)}
	}
	return h, nil
}

const (
	holeRetries = 20 // a living rank's two writes may become visible in any order
	holePause   = 20 * time.Millisecond
)

// follow reads what was appended since.
func (t *tail) follow(ctx context.Context) error {
	for try := 0; ; try++ {
		h, err := readHead(ctx, t.o, t.pool, t.rank)
		if err != nil {
			return err
		}
		if h.Inc != t.head.Inc {
			if mark := t.cursor.Mark(); !t.live || mark.Pos > h.Start && mark.Inc < h.Inc {
				return ErrMoved
			}
			t.head = h // a failover: the successor has replayed all that was read
		}
		apply := func(entry journal.Record) error { return t.each(entry.Pos, entry.Data) }
		end, err := t.cursor.Begin(t.read(ctx), h, apply).AfterRevival(t.revived).Finish()
		var unjoined *rankjournal.JoinError
		switch {
		case h.Expire.Pos > end.Pos:
			return errOvertaken
		case errors.Is(err, journal.ErrHole) && t.live && try < holeRetries:
			select {
			case <-time.After(holePause):
			case <-ctx.Done():
				return ctx.Err()
			}
			continue
		case errors.Is(err, journal.ErrHole), errors.As(err, &unjoined):
			return &damage{t.rank, err}
		}
		return err
	}
}

// decodeEntry passes an entry to fn. Any failure is damage.
func decodeEntry(rank wire.Rank, at journal.Pos, entry []byte, fn func(wire.Rank, *mds.EntryRecord) error) error {
	e, err := mds.DecodeEntry(append([]byte(nil), entry...))
	if err == nil {
		err = fn(rank, e)
	}
	if err != nil {
		return &damage{rank, fmt.Errorf("journal entry at %d: %w", at, err)}
	}
	return nil
}

// read is a journal.ReadFunc over the journal's objects.
func (t *tail) read(ctx context.Context) journal.ReadFunc {
	return func(off journal.Pos, max int) ([]byte, error) {
		obj, ops := rankjournal.Location{Pool: t.pool, Rank: t.rank}.DataRead(off, max)
		e, res, err := t.o.Do(ctx, obj, ops)
		switch {
		case err != nil:
			return nil, err
		case syscall.Errno(e) == syscall.ENOENT:
			return nil, nil
		case syscall.Errno(e) == syscall.EIO:
			return nil, &damage{t.rank, fmt.Errorf("read %v: %w", obj, syscall.EIO)}
		case e != 0:
			return nil, fmt.Errorf("read %v: %w", obj, syscall.Errno(e))
		}
		return res[0].Data, nil
	}
}
