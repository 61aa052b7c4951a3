package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/base/accounts"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/top"
	"github.com/capstan-fs/capstan/internal/app/cluster/rates"
	"github.com/capstan-fs/capstan/internal/base/metrics"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/usage"
	"github.com/capstan-fs/capstan/mds"
)

type topFlags struct {
	where
	query      top.Query
	by         []string
	sort, user string
	metrics    string
	interval   time.Duration
	count      int
}

// defaultTopRows is the length of a table that no screen bounds.
const defaultTopRows = 10

func topCmd() *cobra.Command {
	f := topFlags{where: where{follow: true}}
	cmd := &cobra.Command{Use: "top [DIRECTORY]", Short: "Show the busiest users, jobs, clients and directories", Args: cobra.MaximumNArgs(1),
		Long: `Shows metadata operations, bytes and lock waits per second, in all or below DIRECTORY.
It keeps a terminal up to date until q is pressed. Elsewhere it prints one report, or --count.
DIRECTORY is on a local mount or relative to the root. A job is a Slurm or PBS job, or a pod.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := f.parse(); err != nil {
				return err
			}
			if err := f.open(cmd); err != nil {
				return err
			}
			if len(args) == 1 {
				if err := f.selectDir(cmd.Context(), args[0]); err != nil {
					return err
				}
			}
			sampler := top.NewSampler(f.admin)
			if f.metrics != "" {
				return f.export(cmd, sampler)
			}
			if f.env != nil && !f.admin.ClientKey {
				sampler.Notes = func(ctx context.Context) []string { return rates.Notes(ctx, f.env) }
			}
			if !f.json && !cmd.Flags().Changed("count") && top.IsTerminal(os.Stdout) {
				return (&top.Screen{In: os.Stdin, Out: os.Stdout, Query: f.query}).Run(cmd.Context(), sampler, f.interval)
			}
			if !cmd.Flags().Changed("rows") {
				f.query.Limit = defaultTopRows
			}
			return f.print(cmd, sampler)
		}}
	f.add(cmd)
	cmd.Flags().StringArrayVar(&f.by, "by", nil, "add a table by user, job, client, dir or a `list` such as user,dir")
	cmd.Flags().StringVar(&f.sort, "sort", string(top.ByLoad), "sort by load, ops, bytes or waits")
	cmd.Flags().StringVar(&f.user, "user", "", "show only the user with this `name` or uid")
	cmd.Flags().StringVar(&f.query.Client, "client", "", "show only clients whose id or host:mountpoint contains this")
	cmd.Flags().StringVar(&f.query.Job, "job", "", "show only the job or pod with this `name`")
	cmd.Flags().StringVar(&f.metrics, "metrics", "", "serve the busiest jobs to Prometheus at this `address`")
	cmd.Flags().IntVar(&f.query.Depth, "depth", 0, "sum up directories so many levels below DIRECTORY")
	cmd.Flags().IntVar(&f.query.Limit, "rows", 0, "rows in each table, 0 for all (default: what fits, or 10)")
	cmd.Flags().DurationVar(&f.interval, "interval", 2*time.Second, "least time that a report covers")
	cmd.Flags().IntVar(&f.count, "count", 1, "reports to print, 0 for no end")
	f.addDirect(cmd)
	return cmd
}

func (f *topFlags) parse() (err error) {
	switch {
	case f.interval < time.Second:
		return fmt.Errorf("--interval %v: ranks count in steps of 1s or more", f.interval)
	case f.count < 0 || f.query.Depth < 0 || f.query.Limit < 0:
		return errors.New("--count, --depth and --rows cannot be negative")
	case f.by == nil:
		f.by = []string{"user", "client", "dir"}
	}
	for _, list := range f.by {
		by, err := top.ParseGrouping(list)
		if err != nil {
			return err
		}
		f.query.Tables = append(f.query.Tables, by)
	}
	if f.user != "" {
		uid, err := accounts.Users().ID(f.user)
		if err != nil {
			return fmt.Errorf("--user: %w", err)
		}
		f.query.UID = &uid
	}
	f.query.UserName = accounts.Users().Name
	f.query.Sort, err = top.ParseOrder(f.sort)
	return err
}

// selectDir finds the directory's path in the volume. One that is given by that path need not exist.
func (f *topFlags) selectDir(ctx context.Context, dir string) error {
	name, err := f.paths().InodeOf(ctx, f.admin, dir)
	if err != nil {
		return err
	}
	if strings.HasPrefix(name, "0x") {
		v, err := inspect.AskInode(ctx, f.admin, "path", name)
		if err != nil {
			return err
		}
		var found mds.DirPath
		if err := json.Unmarshal(v, &found); err != nil {
			return err
		}
		name = found.Path
	}
	f.query.Under = usage.Text(path.Join("/", name))
	return nil
}

// export serves metrics until the command is interrupted.
func (f *topFlags) export(cmd *cobra.Command, sampler *top.Sampler) error {
	if f.admin.ClientKey {
		return top.ErrClientKey
	}
	server, err := metrics.Listen(f.metrics)
	if err != nil {
		return err
	}
	if !cmd.Flags().Changed("interval") {
		f.interval = time.Minute // Prometheus must not miss a sample
	}
	exporter := &top.Exporter{Query: f.query}
	server.Add("top", exporter.Metrics)
	cmd.PrintErrf("serving http://%s/metrics, with the means of each %v\n", server.Addr(), f.interval)
	exporter.Run(cmd.Context(), sampler, f.interval, func(err error) { sayMissing(cmd, err) })
	return server.Close()
}

// print writes reports one after the other. After the first, it outlasts failures of the cluster.
func (f *topFlags) print(cmd *cobra.Command, sampler *top.Sampler) error {
	ctx := cmd.Context()
	for n := 0; f.count == 0 || n < f.count; {
		sample, err := sampler.Next(ctx, f.interval)
		switch {
		case err == nil:
			err, n = f.printFrame(cmd, f.query.Run(sample), n == 0), n+1
		case n > 0 && ctx.Err() == nil:
			sayMissing(cmd, err)
			err = top.Sleep(ctx, f.interval)
		}
		if f.count == 0 && ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *topFlags) printFrame(cmd *cobra.Command, frame top.Frame, first bool) error {
	text := strings.Join(frame.Lines(0), "\n")
	if f.json {
		encoded, err := json.Marshal(frame)
		if err != nil {
			return err
		}
		text = string(printable.JSON(encoded))
	} else if !first {
		text = "\n" + text
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
	return err
}
