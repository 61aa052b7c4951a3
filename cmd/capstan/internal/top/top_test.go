package top

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/capstan-fs/capstan/internal/base/accounts"
	"github.com/capstan-fs/capstan/internal/base/usage"
)

func actor(client int, uid uint32, rows ...*usage.Row) *usage.Actor {
	return &usage.Actor{Client: fmt.Sprint("client.", client), Host: fmt.Sprintf("node%d:/mnt", client), UID: uid, PID: 100 + uid, Rows: rows}
}

func ops(path, op string, n uint64) *usage.Row {
	return &usage.Row{Path: path, Counts: usage.Counts{Ops: n}, ByOp: []usage.OpCount{{Op: op, N: n}}}
}

func sampleOf(byRank ...[]usage.Window) *Sample {
	sums := map[int]*rankSum{}
	for rank, windows := range byRank {
		sums[rank] = &rankSum{}
		sums[rank].add(windows)
	}
	return newSample(time.Time{}, sums, nil)
}

// cluster has a job of user 1 on three nodes, each quieter than the one node of user 2. The job's
// rank has one window of 4 s, and the other rank two of 1 s.
func cluster() *Sample {
	job := usage.Window{Ns: 4e9}
	for node := 1; node <= 3; node++ {
		job.Actors = append(job.Actors, actor(node, 1, ops(fmt.Sprint("/scratch/job/r", node), "create", uint64(400+4*node))))
	}
	home := usage.Window{Ns: 1e9, Actors: []*usage.Actor{
		actor(1, 1, ops("/home/a", "lookup", 2)),
		actor(4, 2, ops("/home/b", "getattr", 200)),
		actor(4, 3, &usage.Row{Path: "/scratch2", Counts: usage.Counts{WriteBytes: 3 << 20, WaitNs: 5e8}}),
	}}
	return sampleOf([]usage.Window{home, home}, []usage.Window{job})
}

func text(q Query, s *Sample, width int) string {
	q.UserName = func(uid uint32) string { return fmt.Sprint("u", uid) }
	return strings.Join(q.Run(s).Lines(width), "\n") + "\n"
}

func TestAJobShowsUnderItsUserAndDirectory(t *testing.T) {
	const want = `00:00:00  /  508 ops/s, read 0/s, write 3.0M/s, waiting 0.5  (4 s)

By user
OPS/S  READ/S  WRITE/S  WAITING  MOSTLY   USER   CLIENT         DIRECTORY
  308       0        0        0  create   u1     node1:/mnt +2  /scratch/job/**
  200       0        0        0  getattr  u2     node4:/mnt     /home/b
    0       0     3.0M      0.5  -        u3     node4:/mnt     /scratch2

By client (3 of 4)
OPS/S  READ/S  WRITE/S  WAITING  MOSTLY   USER   CLIENT         DIRECTORY
  200       0     3.0M      0.5  getattr  u2 +1  node4:/mnt     /home/b
  103       0        0        0  create   u1     node1:/mnt     /scratch/job/r1
  103       0        0        0  create   u1     node3:/mnt     /scratch/job/r3
`
	if got := text(Query{Tables: []Grouping{ByUser, ByClient}, Limit: 3}, cluster(), 0); got != want {
		t.Errorf("got:\n%s", got)
	}
}

func TestQueriesSelectAndSort(t *testing.T) {
	uid := uint32(2)
	for want, q := range map[string]Query{
		"/scratch/job/r3 103, /scratch/job/r2 102, /scratch/job/r1 101": {Under: "/scratch"},
		"/scratch/job 306":                     {Under: "/scratch", Depth: 1},
		"/scratch 306, /home 202, /scratch2 0": {Depth: 1},
		"/scratch2 0, /scratch 306, /home 202": {Depth: 1, Sort: ByBytes},
		"/scratch2 0":                          {Sort: ByWaits, Limit: 1},
		"/home/b 200":                          {UID: &uid},
		"/scratch/job/r1 101, /home/a 2":       {Client: "node1:"},
	} {
		q.Tables, q.UserName = []Grouping{ByDir}, accounts.Users().Name
		var got []string
		for _, r := range q.Run(cluster()).Tables[0].Rows {
			got = append(got, fmt.Sprint(r.Path, " ", r.Ops))
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("got %q, want %s", got, want)
		}
	}
}

func TestWhatIsMissingIsNoted(t *testing.T) {
	walk := ops("/", "readdir", 70)
	walk.Below = true
	sum := &rankSum{}
	sum.add([]usage.Window{{Ns: 1e9, OldClients: 2, Actors: []*usage.Actor{actor(1, 1, walk)}}})
	s := newSample(time.Time{}, map[int]*rankSum{0: sum, 2: {}}, []error{errors.New("rank 1 does not answer")})
	got := text(Query{Under: "/scratch"}, s, 0)
	for _, want := range []string{"/scratch  0 ops/s", "note: rank 1 does not answer", "report no bytes: 2", "note: 70 ops/s and 0/s are left out"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}

func TestNamesAreEscapedAndFitTheWidth(t *testing.T) {
	const hostile = "\x1b[2J\n\u009b\u202e\xff"
	a := actor(1, 1, ops("/"+hostile+"/"+strings.Repeat("é", 200)+"/end", hostile[:1], 1))
	a.Host = hostile
	s := sampleOf([]usage.Window{{Ns: 1e9, Actors: []*usage.Actor{a}}})
	s.Notes = []string{hostile}
	lines := Query{Tables: []Grouping{ByDir}, Under: "/" + hostile, UserName: func(uint32) string { return hostile }}.Run(s).Lines(100)
	for _, line := range lines {
		if !utf8.ValidString(line) || strings.ContainsFunc(line, func(r rune) bool { return !unicode.IsPrint(r) }) || utf8.RuneCountInString(line) > 100 {
			t.Errorf("%q", line)
		}
	}
	if last := lines[len(lines)-1]; !strings.Contains(last, `/\x1b[2J`) || !strings.HasSuffix(last, "é/end") {
		t.Errorf("the path lacks its start or its end: %s", last)
	}
}

func TestAFrameFitsTheScreen(t *testing.T) {
	s := Screen{Query: Query{Tables: []Grouping{ByUser, ByClient, ByDir}, Sort: ByLoad, UserName: accounts.Users().Name}, sample: cluster()}
	if lines := s.lines(80, 18); len(lines) != 18 || !strings.HasSuffix(lines[17], "q quit") {
		t.Errorf("got:\n%s", strings.Join(lines, "\n"))
	}
}
