package settings

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// Row is a value that some daemons have in common.
type Row struct {
	Value
	Daemons []string `json:"daemons"`
}

// Problem is why some daemons gave no report, or would not start again.
type Problem struct {
	Text    string   `json:"text"`
	Daemons []string `json:"daemons"`
}

// Summary is what the daemons answered.
type Summary struct {
	Rows     []Row     `json:"rows"`
	Problems []Problem `json:"problems"`
}

// Readers names the daemons that read a setting. It names all for one that is not shared.
func Readers(c *adminc.Client, k *conf.Knob) []string {
	return slices.DeleteFunc(c.Names(""), func(name string) bool {
		role, _, _ := strings.Cut(name, ".")
		return k.Shared() && !slices.Contains(k.Scope().Roles, role)
	})
}

// Survey asks the named daemons, and groups the values that keep accepts.
func Survey(ctx context.Context, c *adminc.Client, names []string, keep func(Value) bool) Summary {
	return summarize(adminc.Survey[Report](ctx, c, names, "config"), keep)
}

// spreadTimeout is how long Await waits. A daemon that has lost the monitors needs longer.
const spreadTimeout = 5 * time.Second

var errNotHeard = errors.New("it has not heard of the change yet")

// Await is Survey for one setting that was just changed. It waits until its readers have heard that
// the cluster's value is value.
func Await(ctx context.Context, c *adminc.Client, k *conf.Knob, value string) Summary {
	isIt := func(v Value) bool { return v.Setting == k.Name }
	var answers []adminc.Answer[Report]
	deadline := time.Now().Add(spreadTimeout)
	for names := Readers(c, k); len(names) > 0; {
		round := adminc.Survey[Report](ctx, c, names, "config")
		names = nil
		for _, a := range round {
			if slices.ContainsFunc(a.Value.Values, func(v Value) bool { return isIt(v) && v.Cluster != value }) {
				if time.Now().Before(deadline) {
					names = append(names, a.Daemon)
					continue
				}
				a.Err = errNotHeard
			}
			answers = append(answers, a)
		}
		if len(names) > 0 {
			time.Sleep(50 * time.Millisecond)
		}
	}
	return summarize(answers, isIt)
}

func summarize(answers []adminc.Answer[Report], keep func(Value) bool) Summary {
	slices.SortFunc(answers, func(a, b adminc.Answer[Report]) int { return compareNames(a.Daemon, b.Daemon) })
	s := Summary{Rows: []Row{}, Problems: []Problem{}}
	rowOf := map[Value]int{}
	for _, a := range answers {
		switch {
		case adminc.LacksCommand(a.Err):
			s.addProblem(a.Daemon, "it ignores the cluster's settings until it is upgraded")
			continue
		case a.Err != nil:
			s.addProblem(a.Daemon, strings.TrimPrefix(a.Err.Error(), a.Daemon+": "))
			continue
		case a.Value.FileError != "":
			s.addProblem(a.Daemon, "it would not start again: "+a.Value.FileError)
		}
		for _, v := range a.Value.Values {
			if !keep(v) {
				continue
			}
			i, ok := rowOf[v]
			if !ok {
				i, rowOf[v] = len(s.Rows), len(s.Rows)
				s.Rows = append(s.Rows, Row{Value: v})
			}
			s.Rows[i].Daemons = append(s.Rows[i].Daemons, a.Daemon)
		}
	}
	slices.SortStableFunc(s.Rows, func(a, b Row) int { return cmp.Compare(a.Setting, b.Setting) })
	return s
}

func (s *Summary) addProblem(daemon, text string) {
	i := slices.IndexFunc(s.Problems, func(p Problem) bool { return p.Text == text })
	if i < 0 {
		i, s.Problems = len(s.Problems), append(s.Problems, Problem{Text: text})
	}
	s.Problems[i].Daemons = append(s.Problems[i].Daemons, daemon)
}

// compareNames puts osd.9 before osd.10.
func compareNames(a, b string) int {
	if strings.HasPrefix(a, "osd.") && strings.HasPrefix(b, "osd.") && len(a) != len(b) {
		return cmp.Compare(len(a), len(b))
	}
	return cmp.Compare(a, b)
}
