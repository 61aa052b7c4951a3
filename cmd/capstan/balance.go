package main

import (
	"bufio"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/mds/balancer"
)

// balanceCmd shows what metadata ranks have to do, and what is done about it.
func balanceCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "balance", Short: "Inspect and control the metadata balancer"}
	sub := func(use, short string, show func(io.Writer, *mds.BalanceState), json func(*mds.BalanceState) any) {
		var w where
		c := &cobra.Command{Use: use, Short: short, Args: cobra.NoArgs,
			RunE: w.run(func(cmd *cobra.Command, _ []string) error {
				s, err := inspect.Balance(cmd.Context(), w.admin)
				if err != nil {
					return err
				}
				if w.json {
					return printJSON(cmd, json(s))
				}
				out := bufio.NewWriter(cmd.OutOrStdout()) // keeps the first error, which show ignores
				show(out, s)
				return out.Flush()
			})}
		w.add(c)
		cmd.AddCommand(c)
	}
	all := func(s *mds.BalanceState) any { return s }
	sub("status", "Show each rank's load and busiest directories", printLoads, all)
	sub("plan", "Show the current or proposed migration plan", printPlan, func(s *mds.BalanceState) any {
		return struct {
			On    bool           `json:"on"`
			Phase string         `json:"phase"`
			Said  string         `json:"said"`
			Plan  *balancer.Plan `json:"plan"`
		}{s.On, s.Phase, s.Said, planOf(s)}
	})
	sub("history", "Show past migrations and their effect", printHistory, func(s *mds.BalanceState) any { return s.History })
	for _, on := range []bool{true, false} {
		cmd.AddCommand(turnCmd(on))
	}
	return cmd
}

// turnCmd is `capstan balance on|off`.
func turnCmd(on bool) *cobra.Command {
	var w where
	use, short := "off", "Disable the balancer until rank 0 restarts"
	if on {
		use, short = "on", "Enable the balancer until rank 0 restarts"
	}
	c := &cobra.Command{Use: use, Short: short, Args: cobra.NoArgs,
		RunE: w.run(func(cmd *cobra.Command, _ []string) error {
			if _, err := w.admin.CallRank(cmd.Context(), 0, "balance-turn", use); err != nil {
				return err
			}
			if w.json {
				return printJSON(cmd, map[string]bool{"on": on})
			}
			if _, err := printable.Fprintf(cmd.OutOrStdout(), "the balancer is %s until another daemon gets rank 0, or this one starts again; `mds_balance = %v` in capstan.conf is for good\n", use, on); err != nil {
				return err
			}
			return nil
		})}
	w.add(c)
	return c
}

// planOf is the plan under way, or with the balancer off the one that there would be; nil: none.
func planOf(s *mds.BalanceState) *balancer.Plan {
	if n := len(s.History); n > 0 && s.Phase != balancer.Watching {
		return &s.History[n-1]
	}
	return s.Would
}

func printLoads(out io.Writer, s *mds.BalanceState) {
	const most = 8
	for _, r := range s.Ranks {
		_, _ = printable.Fprintf(out, "rank %-3d %3.0f %%\n", r.Rank, 100*r.Load)
		shown := 0
		for _, d := range r.Dirs {
			if d.Load < 0.01 || shown == most {
				continue
			}
			shown++
			note := ""
			if d.Stays != "" {
				note = "  (stays: " + d.Stays + ")"
			}
			_, _ = printable.Fprintf(out, "         %3.0f %%  %s%s\n", 100*d.Load, d.Path, note)
		}
	}
	_, _ = fmt.Fprintln(out, inspect.BalanceLine(s))
}

func printPlan(out io.Writer, s *mds.BalanceState) {
	_, _ = fmt.Fprintln(out, printable.Escape(s.Said))
	if p := planOf(s); p != nil {
		printMoves(out, p)
	}
	if !s.On {
		_, _ = fmt.Fprintln(out, "The balancer is off: nothing is moved. `capstan balance on` turns it on (docs/guides/maintenance.md).")
	}
}

func printMoves(out io.Writer, p *balancer.Plan) {
	for _, m := range p.Moves {
		where := fmt.Sprintf("rank %d → %d", m.From, m.To)
		if m.Over != nil {
			where = "names with " + balancer.Ranks(m.Over)
		}
		_, _ = printable.Fprintf(out, "  %s  %s: %s", m.Path, where, m.Why)
		if m.End != "" {
			_, _ = printable.Fprintf(out, "  [%s]", m.End)
		}
		fmt.Fprintln(out)
	}
}

func printHistory(out io.Writer, s *mds.BalanceState) {
	if len(s.History) == 0 {
		_, _ = fmt.Fprintln(out, "nothing was moved so far:", printable.Escape(s.Said))
	}
	for i := range s.History {
		p := &s.History[i]
		_, _ = printable.Fprintf(out, "%s  plan %d: %s\n", time.Unix(p.At.Sec, 0).Format(time.DateTime), p.Number, p.Why)
		printMoves(out, p)
		_, _ = printable.Fprintf(out, "  → %s\n", p.Outcome)
	}
}
