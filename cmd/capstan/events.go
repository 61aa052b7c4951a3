package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/internal/base/eventlog"
)

func eventsCmd() *cobra.Command {
	var f confFlags
	var asJSON bool
	var since, until string
	var kinds []string
	cmd := &cobra.Command{Use: "events", Short: "Show what has happened to the cluster", Args: cobra.NoArgs,
		Long: `Shows the monitors' event log: daemons that came and went, failovers, elections, evictions,
health warnings and commands. A time is an age (12h, 7d), a time of day in the last 24 hours
(22:00), or a date (2026-03-01, "2026-03-01 22:00") in this host's time zone.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			query, err := eventQuery(since, until, kinds, time.Now())
			if err != nil {
				return err
			}
			env, err := f.tool()
			if err != nil {
				return err
			}
			answer, err := inspect.Events(cmd.Context(), env, query)
			if err != nil {
				return err
			}
			if asJSON {
				return printJSON(cmd, answer)
			}
			if answer.Older > 0 {
				sayMissing(cmd, fmt.Errorf("%d older events are left out: select them with --until or --kind", answer.Older))
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), cmp.Or(inspect.EventsText(answer.Events, time.Local), "no events\n"))
			return err
		}}
	f.add(cmd)
	cmd.Flags().StringVar(&since, "since", "", "show events from this `time` on")
	cmd.Flags().StringVar(&until, "until", "", "show events before this `time`")
	cmd.Flags().StringSliceVar(&kinds, "kind", nil, "`list` of kinds to show: osd,mds,mon,client,health,command")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func eventQuery(since, until string, kinds []string, now time.Time) (q eventlog.Query, err error) {
	parse := func(flag, text string) (eventlog.Time, error) {
		if text == "" {
			return 0, nil
		}
		t, err := inspect.ParseTime(text, now)
		if err != nil {
			return 0, fmt.Errorf("--%s: %w", flag, err)
		}
		return max(eventlog.TimeOf(t), 1), nil // 0 means no bound
	}
	if q.Since, err = parse("since", since); err != nil {
		return q, err
	}
	if q.Until, err = parse("until", until); err != nil {
		return q, err
	}
	if q.Until != 0 && q.Until < q.Since {
		return q, errors.New("--until is before --since")
	}
	for _, kind := range kinds {
		if !slices.Contains(eventlog.Kinds, eventlog.Kind(kind)) {
			return q, fmt.Errorf("--kind: %q is none of %v", kind, eventlog.Kinds)
		}
		q.Kinds = append(q.Kinds, eventlog.Kind(kind))
	}
	return q, nil
}
