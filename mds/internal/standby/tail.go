package standby

import (
	"errors"
	"fmt"
	"math"

	"github.com/capstan-fs/capstan/internal/rankjournal"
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
	location rankjournal.Location

	header    journal.Header // Inc is 0 before the first read
	cursor    rankjournal.Cursor
	data      []byte // read from the cursor on
	more      bool   // the last read of data was not short
	readsData bool
}

func (t *tail) next() (wire.ObjectID, []wire.ObjOp) {
	if t.readsData {
		return t.location.DataRead(t.cursor.Mark().Pos+journal.Pos(len(t.data)), readBytes)
	}
	return t.location.HeaderRead()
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
		_, asked := t.next()
		t.more = uint64(len(b)) == asked[0].Len
		t.data, t.readsData = append(t.data, b...), false
		return false, nil
	}
	previous := t.header
	if t.header, err = journal.DecodeHeader(b); err != nil {
		return false, err
	}
	t.readsData = true
	switch {
	case previous.Inc == 0:
		t.cursor = rankjournal.At(t.header.Expire)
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
	t.data = t.data[:0]
	if t.cursor.Mark().Pos < previous.Expire.Pos {
		return false, errOvertaken
	}
	return t.cursor.Mark().Pos >= t.header.Expire.Pos, nil
}

// parse applies the whole frames in data and removes them.
func (t *tail) parse(apply func(journal.Record) error) error {
	start := t.cursor.Mark().Pos
	from := func(off journal.Pos) []byte { return t.data[min(int(off-start), len(t.data)):] }
	read := func(off journal.Pos, _ int) ([]byte, error) { return from(off), nil }
	err := t.cursor.Begin(read, t.header, apply).Until(math.MaxInt64)
	t.data = t.data[:copy(t.data, from(t.cursor.Mark().Pos))]
	return err
}
