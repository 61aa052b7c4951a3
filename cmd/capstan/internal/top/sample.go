package top

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/base/usage"
	"github.com/capstan-fs/capstan/wire"
)

// Rates are counts per second.
type Rates struct {
	Ops     float64 `json:"ops_per_s"`
	IOs     float64 `json:"ios_per_s"`
	Read    float64 `json:"read_bytes_per_s"`
	Write   float64 `json:"write_bytes_per_s"`
	Waits   float64 `json:"lock_waits_per_s"`
	Waiting float64 `json:"lock_waiting"` // seconds waited per second: the mean number of waiters
}

func ratesOf(c usage.Counts, seconds float64) Rates {
	return Rates{float64(c.Ops) / seconds, float64(c.IOs) / seconds, float64(c.ReadBytes) / seconds,
		float64(c.WriteBytes) / seconds, float64(c.Waits) / seconds, float64(c.WaitNs) / 1e9 / seconds}
}

func (r *Rates) add(o Rates) {
	*r = Rates{r.Ops + o.Ops, r.IOs + o.IOs, r.Read + o.Read, r.Write + o.Write, r.Waits + o.Waits, r.Waiting + o.Waiting}
}

// load ranks rows of different kinds: a request counts like 64 KiB of data, or like one waiter.
func (r Rates) load() float64 { return r.Ops + (r.Read+r.Write)/(64<<10) + r.Waiting }

// Entry is what one user in one job on one client does in one directory, as one rank sees it.
type Entry struct {
	Source
	PID uint32
	Ino wire.Ino
	Rates
	ByOp map[string]float64
}

// Source identifies an Entry.
type Source struct {
	Rank         int
	Client, Host string // "": the clients and users beyond a rank's limit
	UID          uint32
	Job          string // "": none
	Path         string
	Below        bool
}

// Sample is the activity of the cluster in one interval.
type Sample struct {
	Time    time.Time
	Seconds float64 // the longest time that a rank has covered
	Entries []Entry
	Notes   []string // what it lacks
}

// rankSum adds up the windows of one rank.
type rankSum struct {
	ns         int64
	oldClients int
	rows       []*summedRow
	index      map[Source]*summedRow
}

type summedRow struct {
	Entry
	counts usage.Counts
}

// maxSummedRows bounds a rankSum, which a long interval fills from many windows. Further
// directories count as somewhere below the root.
const maxSummedRows = 1 << 17

func (s *rankSum) add(windows []usage.Window) {
	for _, w := range windows {
		s.ns, s.oldClients = s.ns+w.Ns, w.OldClients
		for _, a := range w.Actors {
			for _, row := range a.Rows {
				sum := s.row(Source{Client: a.Client, Host: a.Host, UID: a.UID, Job: a.Job, Path: row.Path, Below: row.Below}, row.Ino)
				sum.counts.Add(row.Counts)
				sum.PID = a.PID
				for _, op := range row.ByOp {
					sum.ByOp[op.Op] += float64(op.N)
				}
			}
		}
	}
}

func (s *rankSum) row(key Source, ino wire.Ino) *summedRow {
	if s.index[key] == nil && len(s.rows) >= maxSummedRows {
		key.Path, key.Below, ino = "/", true, 0
	}
	if s.index == nil {
		s.index = map[Source]*summedRow{}
	}
	if s.index[key] == nil {
		s.index[key] = &summedRow{Entry: Entry{Source: key, Ino: ino, ByOp: map[string]float64{}}}
		s.rows = append(s.rows, s.index[key])
	}
	return s.index[key]
}

// newSample divides each rank's counts by that rank's own time, since their windows differ.
func newSample(at time.Time, sums map[int]*rankSum, missing []error) *Sample {
	s := &Sample{Time: at, Notes: []string{}}
	for _, err := range missing {
		s.Notes = append(s.Notes, err.Error())
	}
	oldClients := 0
	for _, rank := range slices.Sorted(maps.Keys(sums)) {
		sum := sums[rank]
		seconds := float64(sum.ns) / 1e9
		s.Seconds, oldClients = max(s.Seconds, seconds), max(oldClients, sum.oldClients)
		for _, row := range sum.rows {
			row.Rank, row.Rates = rank, ratesOf(row.counts, seconds)
			for op := range row.ByOp {
				row.ByOp[op] /= seconds
			}
			s.Entries = append(s.Entries, row.Entry)
		}
	}
	if oldClients > 0 {
		s.Notes = append(s.Notes, fmt.Sprintf("clients of version 0.1.0 report no bytes: %d (`capstan versions` names them)", oldClients))
	}
	return s
}
