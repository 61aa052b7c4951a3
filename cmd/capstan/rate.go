package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/rates"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/base/accounts"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

func rateCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "rate", Short: "Limit the bytes and operations of a key, volume or user"}
	cmd.AddCommand(rateSetCmd(),
		rateVerb(&cobra.Command{Use: "ls", Short: "List the rate limits and their use", Args: cobra.NoArgs}, nil),
		rateVerb(&cobra.Command{Use: "rm key|volume|user NAME", Short: "Remove a rate limit", Args: cobra.ExactArgs(2)},
			func(ctx context.Context, w *where, s wire.RateSubject, _ string) error {
				return rates.Remove(ctx, w.env, s)
			}))
	return cmd
}

// crawlingRate is so low that a limit below it has probably lost its unit.
const crawlingRate = 16 << 10

func rateSetCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "set key|volume|user NAME", Short: "Set or change a rate limit", Args: cobra.ExactArgs(2)}
	cmd.Flags().String("bytes", "", "`size` read and written per second, 0 for no limit")
	cmd.Flags().String("ops", "", "metadata operations per second, 0 for no limit")
	given := func(flag string, parse func(string) (uint64, error)) (*uint64, error) {
		if !cmd.Flags().Changed(flag) {
			return nil, nil
		}
		n, err := parse(cmd.Flag(flag).Value.String())
		if err != nil {
			return nil, fmt.Errorf("--%s: %w", flag, err)
		}
		return &n, nil
	}
	return rateVerb(cmd, func(ctx context.Context, w *where, s wire.RateSubject, name string) error {
		bytes, bytesErr := given("bytes", units.Bytes)
		ops, opsErr := given("ops", units.Count)
		if err := errors.Join(bytesErr, opsErr); err != nil {
			return err
		}
		if bytes == nil && ops == nil {
			return errors.New("give --bytes, --ops or both")
		}
		if bytes != nil && *bytes > 0 && *bytes < crawlingRate {
			warnf(cmd, "%d bytes a second all but stops the programs of %s; for MiB, write %[1]dM", *bytes, name)
		}
		if s == wire.VolumeSubject(name) {
			volumes := volume.NewManager(w.env)
			_, err := volumes.Get(ctx, name)
			if err := errors.Join(err, volumes.Close()); err != nil {
				return err
			}
		}
		old, err := rates.List(ctx, w.env)
		if err != nil {
			return err
		}
		if err := rates.Set(ctx, w.env, s, bytes, ops); err != nil {
			return err
		}
		lifts := func(old uint64, next *uint64) bool { return old != 0 && next != nil && *next == 0 }
		for _, had := range old {
			if had.Subject == s && (lifts(had.Bytes, bytes) || lifts(had.Ops, ops)) {
				warnf(cmd, "0 lifts a limit; %s had --bytes %d --ops %d", name, had.Bytes, had.Ops)
			}
		}
		return nil
	})
}

// rateVerb makes cmd change the limit that its arguments name, and print it. Without a change it prints all.
func rateVerb(cmd *cobra.Command, change func(ctx context.Context, w *where, s wire.RateSubject, name string) error) *cobra.Command {
	var w where
	cmd.RunE = w.run(func(cmd *cobra.Command, args []string) error {
		if w.env == nil {
			return w.admin.Maps().Err
		}
		var subject wire.RateSubject
		if change != nil {
			switch args[0] {
			case "key":
				subject = wire.KeySubject(args[1])
			case "volume":
				subject = wire.VolumeSubject(args[1])
			case "user":
				uid, err := accounts.Users().ID(args[1])
				if err != nil {
					return err
				}
				subject = wire.UserSubject(uid)
			default:
				return fmt.Errorf("a rate limit is for a key, a volume or a user, not for %q", args[0])
			}
			if err := change(cmd.Context(), &w, subject, args[1]); err != nil {
				return err
			}
		}
		list, err := rates.List(cmd.Context(), w.env)
		if err != nil {
			return err
		}
		if subject != "" {
			if list = slices.DeleteFunc(list, func(s mon.RateStatus) bool { return s.Subject != subject }); len(list) == 0 {
				list = []mon.RateStatus{{RateLimit: wire.RateLimit{Subject: subject}}}
			}
		}
		if w.json {
			return printJSON(cmd, list)
		}
		return printColumns(cmd.OutOrStdout(), rateRows(list))
	})
	w.add(cmd)
	return cmd
}

func rateRows(list []mon.RateStatus) [][]string {
	rows := [][]string{{"FOR", "BYTES/S", "OPS/S", "CLIENTS", "SLOWED"}}
	users := accounts.Users()
	for _, s := range list {
		if uid, isUser := s.Subject.User(); isUser {
			s.Subject = wire.RateSubject("user " + users.Name(uid))
		}
		bytes, ops := "no limit", "no limit"
		if s.Bytes != 0 {
			bytes = report.Size(uint64(s.BytesUsed.Used)) + " of " + report.Size(s.Bytes)
		}
		if s.Ops != 0 {
			ops = fmt.Sprintf("%.0f of %d", s.OpsUsed.Used, s.Ops)
		}
		rows = append(rows, []string{string(s.Subject), bytes, ops, strconv.Itoa(max(s.BytesUsed.Clients, s.OpsUsed.Clients)),
			strconv.Itoa(max(s.BytesUsed.Limited, s.OpsUsed.Limited))})
	}
	return rows
}
