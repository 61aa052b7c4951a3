package audit

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// backlog has the records that are only in the journal.
type backlog struct {
	count   uint64 // see auditlog.Record
	encoded []byte
	items   []item
}

type item struct {
	position  uint64
	size      int
	uncertain bool
	replayed  bool // the rank's last holder may have stored it
}

// add returns the encoded record.
func (b *backlog) add(r *auditlog.Record) []byte {
	start := len(b.encoded)
	b.encoded = auditlog.Append(b.encoded, r)
	b.items = append(b.items, item{position: r.Position, size: len(b.encoded) - start, uncertain: r.Uncertain})
	return b.encoded[start:]
}

// prefix counts the leading records that pass, and their bytes. pass also gets the bytes before a record.
func (b *backlog) prefix(pass func(x item, before int) bool) (n, size int) {
	for n < len(b.items) && pass(b.items[n], size) {
		size += b.items[n].size
		n++
	}
	return n, size
}

// remove takes the result of prefix.
func (b *backlog) remove(n, size int) {
	b.items, b.encoded = b.items[n:], b.encoded[size:]
	if len(b.items) == 0 {
		b.items, b.encoded = nil, nil
	}
}

func (b *backlog) allUncertain() bool {
	return !slices.ContainsFunc(b.items, func(x item) bool { return !x.uncertain })
}

// In the journal, records look like the end of a transaction of a rank that cannot exist. Ranks before
// version 0.5.0 pass over that.
const (
	rowRank = wire.MaxRanks
	rowID   = 1
)

func (b *backlog) row(records []byte) record.Transaction {
	part, _ := wire.Append(make([]byte, 0, len(records)+16), &auditlog.Backlog{Count: b.count, Records: records}) // it never fails
	return record.Transaction{State: record.Finished, By: rowRank, ID: rowID, Part: part}
}

// HeadRows returns the backlog for a segment head.
func (b *backlog) HeadRows() []record.Transaction {
	if b.count == 0 && len(b.items) == 0 {
		return nil
	}
	return []record.Transaction{b.row(b.encoded)}
}

// Replay applies a journal entry.
func (b *backlog) Replay(e *record.Entry) error {
	rows := e.Parts
	if e.Tables != nil {
		rows = e.Tables.Parts
	}
	for _, row := range rows {
		if row.By != rowRank || row.ID != rowID {
			continue
		}
		if e.Tables != nil {
			*b = backlog{}
		}
		if err := b.restore(row.Part); err != nil {
			return fmt.Errorf("audit log: %w", err)
		}
	}
	return nil
}

func (b *backlog) restore(part []byte) error {
	var saved auditlog.Backlog
	if err := wire.Unmarshal(part, &saved); err != nil {
		return err
	}
	b.count = saved.Count
	for rest := saved.Records; len(rest) > 0; {
		r, size, err := auditlog.Next(rest)
		if err != nil {
			return err
		}
		b.add(&r)
		b.items[len(b.items)-1].replayed = true
		rest = rest[size:]
	}
	return nil
}
