package audit

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/wire"
)

// loss is a run of records that a rank's log no longer has, or never got.
type loss struct {
	rank          wire.Rank
	records       uint64
	after, before time.Time // zero at the ends of the log
}

func (l loss) String() string {
	text := fmt.Sprintf("the log of rank %d has dropped %d records, of any path", l.rank, l.records)
	if !l.after.IsZero() {
		text += ", after " + l.after.Format(time.DateTime)
	}
	if !l.before.IsZero() {
		text += ", before " + l.before.Format(time.DateTime)
	}
	return text
}

// reader yields the records of one rank in order. It goes on after an error.
type reader struct {
	rank wire.Rank
	read func(object string, length uint64) ([]byte, error)
	lost func(loss)

	head      auditlog.Head // First is the next chunk to read
	backlog   auditlog.Backlog
	inBacklog bool
	unread    []byte

	record auditlog.Record
	err    error
}

// readers returns one for each rank that has ever run.
func (c *Cluster) readers(ctx context.Context, lost func(loss)) (all []*reader) {
	ranks := c.mons.FSMap().Ranks
	for _, rank := range slices.Sorted(maps.Keys(ranks)) {
		if ranks[rank].Created {
			all = append(all, c.newReader(ctx, rank, lost))
		}
	}
	return all
}

// scan visits all records that it can read, one rank after the other.
func (c *Cluster) scan(ctx context.Context, visit func(*auditlog.Record)) (err error) {
	for _, r := range c.readers(ctx, func(loss) {}) {
		for r.next() {
			visit(&r.record)
		}
		err = errors.Join(err, r.err)
	}
	return err
}

// newReader asks for the backlog first, so that no record moves to the objects unseen.
func (c *Cluster) newReader(ctx context.Context, rank wire.Rank, lost func(loss)) *reader {
	r := &reader{rank: rank, lost: lost}
	r.read = func(object string, length uint64) ([]byte, error) {
		result, err := c.do(ctx, object, wire.ObjOp{Kind: wire.ObjRead, Len: length})
		return result.Data, err
	}
	if fs := c.mons.FSMap(); fs.Wanted(rank) || fs.Ranks[rank].State != clustermap.RankStopped {
		answer, err := c.admin.CallRank(ctx, int(rank), "audit-backlog")
		if err == nil {
			err = json.Unmarshal(answer, &r.backlog)
		}
		r.fail(err)
	}
	head, err := r.read(auditlog.HeadObject(rank), auditlog.MaxHeadBytes)
	if err == nil {
		err = wire.Unmarshal(head, &r.head)
	}
	r.fail(err)
	return r
}

// fail keeps the first error. An absent object was never written, or shows as a loss.
func (r *reader) fail(err error) {
	if err != nil && r.err == nil && !errors.Is(err, syscall.ENOENT) {
		r.err = fmt.Errorf("records of rank %d may be missing: %w", r.rank, err)
	}
}

// next sets r.record, and reports false at the end.
func (r *reader) next() bool {
	for len(r.unread) > 0 || r.fill() {
		record, size, err := auditlog.Next(r.unread)
		if err != nil {
			r.fail(err)
			r.unread = nil
			continue
		}
		r.unread = r.unread[size:]
		if r.inBacklog && record.Position <= r.head.Position {
			continue
		}
		earlier := record.Count
		if !record.Uncertain {
			earlier--
		}
		r.expect(earlier, timeOf(&record))
		r.record = record
		return true
	}
	r.expect(r.backlog.Count, time.Time{})
	return false
}

// expect reports a loss unless the last record has at least this count.
func (r *reader) expect(count uint64, before time.Time) {
	if count > r.record.Count {
		r.lost(loss{rank: r.rank, records: count - r.record.Count, after: timeOf(&r.record), before: before})
	}
}

func timeOf(r *auditlog.Record) time.Time {
	if r.Time == (wire.Time{}) {
		return time.Time{}
	}
	return time.Unix(r.Time.Sec, int64(r.Time.Nsec))
}

// fill reads the next chunk with records, and the backlog after the last.
func (r *reader) fill() bool {
	for h := &r.head; len(r.unread) == 0 && h.First <= h.Last; h.First++ {
		length := uint64(auditlog.MaxChunkBytes + auditlog.MaxRecordBytes)
		if h.First == h.Last {
			length = h.Length
		}
		if length > 0 {
			var err error
			r.unread, err = r.read(auditlog.ChunkObject(r.rank, h.First), length)
			r.fail(err)
		}
	}
	if len(r.unread) == 0 && !r.inBacklog {
		r.unread, r.inBacklog = r.backlog.Records, true
	}
	return len(r.unread) > 0
}
