package standby

import (
	"errors"
	"fmt"
	"math"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/wire"
)

const readBytes = 1 << 20

// Reasons to start over that are no fault.
var (
	errNewWriter = errors.New("another daemon has opened the journal")
	errOvertaken = errors.New("the rank has trimmed entries that were not read yet")
)

// tail reads a journal that is being written. It alternates between data and the header, and passes
// on data only after the header that follows it. So it knows of every trim that an entry relies on.
type tail struct {
	pool   uint32
	prefix string

	header    journal.Header // Inc is 0 before the first read
	mark      journal.Mark   // the end of the last frame
	join      journal.Joiner
	data      []byte // read from mark on
	more      bool   // the last read of data was not short
	readsData bool
}

func (t *tail) piece() journal.Piece {
	return journal.Pieces(t.mark.Pos+journal.Pos(len(t.data)), readBytes)[0]
}

func (t *tail) next() (wire.ObjectID, []wire.ObjOp) {
	name, op := journal.HeadName(t.prefix), wire.ObjOp{Kind: wire.ObjRead, Len: journal.EncodedHeader}
	if p := t.piece(); t.readsData {
		name, op.Off, op.Len = journal.ObjectName(t.prefix, p.Index), uint64(p.Off), uint64(p.Len)
	}
	return wire.ObjectID{Pool: t.pool, Name: name}, []wire.ObjOp{op}
}

// done takes the answer to next. It reports whether the journal had nothing more.
func (t *tail) done(errno uint32, res []wire.ObjResult, apply func(journal.Record) error) (idle bool, err error) {
	var b []byte
	if errno == 0 && len(res) == 1 {
		b = res[0].Data
	} else if errno != objio.NotFound || !t.readsData {
		obj, _ := t.next()
		return false, fmt.Errorf("read %v: errno %d", obj, errno)
	}
	if t.readsData {
		t.more = len(b) == t.piece().Len
		t.data, t.readsData = append(t.data, b...), false
		return false, nil
	}
	previous := t.header
	if t.header, err = journal.DecodeHeader(b); err != nil {
		return false, err
	}
	switch t.readsData = true; {
	case previous.Inc == 0:
		t.mark = t.header.Expire
		return false, nil
	case previous.Inc != t.header.Inc: // it may be fsck, which changes objects without a journal
		return false, errNewWriter
	}
	if err := t.parse(apply); err != nil {
		return false, err
	}
	if t.more && len(t.data) < journal.DefaultLimits.Ahead() {
		return false, nil
	}
	// What is left may be the hole before a write that overtook another, so it is read again.
	if t.data = t.data[:0]; t.mark.Pos < previous.Expire.Pos {
		return false, errOvertaken
	}
	return t.mark.Pos >= t.header.Expire.Pos, nil
}

// parse applies the whole frames in data and removes them.
func (t *tail) parse(apply func(journal.Record) error) error {
	h := t.header
	h.Expire = t.mark
	frames := journal.NewReplayer(func(off journal.Pos, _ int) ([]byte, error) {
		return t.data[min(int(off-h.Expire.Pos), len(t.data)):], nil
	}, h, journal.DefaultLimits)
	err := frames.Until(math.MaxInt64, func(frame journal.Record) error {
		t.mark = journal.Mark{Pos: frame.End, Seq: frame.Seq + 1, Inc: frame.Inc}
		rec, complete, err := t.join.Add(frame)
		if !complete {
			return err
		}
		return apply(rec)
	})
	t.data = t.data[:copy(t.data, t.data[min(int(t.mark.Pos-h.Expire.Pos), len(t.data)):])]
	return err
}
