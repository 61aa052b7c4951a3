package top

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/base/jobs"
	"github.com/capstan-fs/capstan/internal/base/usage"
)

// Grouping is a set of the things that tell rows apart.
type Grouping uint8

// Groupings, which may be combined.
const (
	ByUser Grouping = 1 << iota
	ByClient
	ByDir
	ByJob
)

var groupingNames = []string{"user", "client", "dir", "job"}

// ParseGrouping parses a list such as "user,dir".
func ParseGrouping(list string) (g Grouping, err error) {
	for name := range strings.SplitSeq(list, ",") {
		i := slices.Index(groupingNames, name)
		if i < 0 {
			return 0, fmt.Errorf("cannot group by %q: choose from %s", name, strings.Join(groupingNames, ", "))
		}
		g |= 1 << i
	}
	return g, nil
}

func (g Grouping) String() string {
	var names []string
	for i, name := range groupingNames {
		if g&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}

// Order is the figure by which rows are sorted.
type Order string

// Orders.
const (
	ByLoad  Order = "load"
	ByOps   Order = "ops"
	ByBytes Order = "bytes"
	ByWaits Order = "waits"
)

// ParseOrder checks the name of an Order.
func ParseOrder(name string) (Order, error) {
	if !slices.Contains([]Order{ByLoad, ByOps, ByBytes, ByWaits}, Order(name)) {
		return "", fmt.Errorf("cannot sort by %q: choose load, ops, bytes or waits", name)
	}
	return Order(name), nil
}

func (o Order) of(r Rates) float64 {
	switch o {
	case ByOps:
		return r.Ops
	case ByBytes:
		return r.Read + r.Write
	case ByWaits:
		return r.Waiting
	}
	return r.load()
}

// Query selects and groups the entries of a Sample.
type Query struct {
	Tables []Grouping
	Under  string  // a directory of the volume; "": everything
	Depth  int     // deeper directories count for their ancestor so far below Under; 0: none do
	UID    *uint32 // nil: all users
	Client string  // a part of the client's name, host or mount point
	Job    string  // as jobs.Matches takes it; "": all
	Sort   Order
	Limit  int // of rows in a table; 0: none

	UserName func(uid uint32) string
}

// Frame is the answer to a Query, and one line of `capstan top --json`.
type Frame struct {
	Time    time.Time `json:"time"`
	Seconds float64   `json:"seconds"`
	Under   string    `json:"under"`
	Total   Rates     `json:"total"`
	Tables  []Table   `json:"tables"`
	Notes   []string  `json:"notes"`
}

// Table has the busiest rows of one Grouping.
type Table struct {
	By      string `json:"by"`
	Rows    []Row  `json:"rows"`
	Omitted int    `json:"omitted"`
}

// Run answers the query.
func (q Query) Run(s *Sample) Frame {
	f := Frame{Time: s.Time, Seconds: s.Seconds, Under: cmp.Or(q.Under, "/"), Tables: []Table{}, Notes: slices.Clone(s.Notes)}
	var entries []*Entry
	var above Rates // may or may not be below Under
	for i := range s.Entries {
		switch e := &s.Entries[i]; {
		case q.UID != nil && (e.UID != *q.UID || e.Client == ""):
		case q.Job != "" && !jobs.Matches(e.Job, q.Job):
		case !strings.Contains(e.Client, q.Client) && !strings.Contains(e.Host, q.Client):
		case f.Under == "/" || usage.Within(e.Path, f.Under):
			entries = append(entries, e)
			f.Total.add(e.Rates)
		case e.Below && usage.Within(f.Under, e.Path):
			above.add(e.Rates)
		}
	}
	if above.load() > 0 {
		f.Notes = append(f.Notes, fmt.Sprintf("%s ops/s and %s/s are left out: they are spread over too many directories to tell whether these lie in %s",
			count(above.Ops), size(above.Read+above.Write), f.Under))
	}
	for _, by := range q.Tables {
		f.Tables = append(f.Tables, q.table(by, entries))
	}
	return f
}

func (q Query) table(by Grouping, entries []*Entry) Table {
	var groups []*group
	index := map[Source]*group{}
	for _, e := range entries {
		key := q.key(by, e)
		if index[key] == nil {
			index[key] = &group{key: key}
			groups = append(groups, index[key])
		}
		index[key].add(e)
	}
	slices.SortFunc(groups, func(a, b *group) int {
		return cmp.Or(cmp.Compare(q.Sort.of(b.Rates), q.Sort.of(a.Rates)), cmp.Compare(b.load(), a.load()),
			cmp.Compare(a.key.Path, b.key.Path), cmp.Compare(a.key.UID, b.key.UID), cmp.Compare(a.key.Client, b.key.Client),
			cmp.Compare(a.key.Job, b.key.Job))
	})
	t := Table{By: by.String(), Rows: []Row{}}
	if q.Limit > 0 && len(groups) > q.Limit {
		groups, t.Omitted = groups[:q.Limit], len(groups)-q.Limit
	}
	for _, g := range groups {
		t.Rows = append(t.Rows, g.row(by, q.UserName))
	}
	return t
}

func (q Query) key(by Grouping, e *Entry) (key Source) {
	if by&ByUser != 0 {
		key.UID = userOf(e)
	}
	if by&ByClient != 0 {
		key.Client = e.Client
	}
	if by&ByJob != 0 {
		key.Job = e.Job
	}
	if by&ByDir != 0 {
		key.Path = e.Path
		for q.Depth > 0 && depth(key.Path) > depth(q.Under)+q.Depth {
			key.Path = usage.Parent(key.Path)
		}
	}
	return key
}

func depth(path string) int { return strings.Count(strings.TrimSuffix(path, "/"), "/") }
