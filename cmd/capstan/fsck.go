package main

import (
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/repair"
	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/lean"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/units"
)

func fsckCmd() *cobra.Command {
	var f confFlags
	var asJSON, docs bool
	var memory string
	var opt repair.FsckOptions
	cmd := &cobra.Command{Use: "fsck [PATH]", Short: "Check and repair file system consistency", Args: cobra.MaximumNArgs(1),
		Long: `Checks all metadata and the names of all data objects. Checking is safe on a running
cluster. A repair writes an undo log. It needs all MDS daemons stopped, unless it is for a
rank that is marked damaged.

PATH names a directory from the file system's root, such as /home/ann. Only that subtree
is then read, and the output says what was left out. Temporary files go to $TMPDIR.

With --state, the same command resumes a check that was interrupted.

Exit status: 0 clean, 1 repaired, 4 errors remain, 8 the check failed.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if docs {
				return fsck.WriteCodes(cmd.OutOrStdout())
			}
			if len(args) > 0 {
				opt.Path = args[0]
			}
			err := runFsck(cmd, &f, opt, memory, asJSON)
			if _, has := err.(exitError); err != nil && !has {
				_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "capstan: %s\n", printable.Message(err.Error(), os.Args)) // the exit status reports the failure too
				err = exitError(walk.ExitFailed)
			}
			return err
		}}
	f.add(cmd)
	cmd.Flags().BoolVar(&opt.Repair, "repair", false, "repair the findings; stop all MDS daemons first, unless a rank is damaged")
	cmd.Flags().StringVar(&opt.UndoPath, "undo-log", "", "new `file` for the undo log (default capstan-fsck-DATE.undo)")
	cmd.Flags().StringVar(&opt.Undo, "undo", "", "revert a repair from its undo `file`")
	cmd.Flags().StringVar(&memory, "memory", "", "use at most this `size` of memory (default half of the host's)")
	cmd.Flags().StringVar(&opt.StateDir, "state", "", "save progress in this `directory`, and resume from there")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.Flags().BoolVar(&docs, "docs", false, "print the finding codes as Markdown")
	exclusive(cmd, "--undo takes a repair back", "undo", "repair")
	return cmd
}

const minFsckMemory = 128 << 20

// fsckMemory returns the limit that the value of --memory means.
func fsckMemory(flag string) (int64, error) {
	if flag == "" {
		available, err := lean.Available()
		if err != nil {
			return 0, fmt.Errorf("%w: give --memory", err)
		}
		return int64(max(available/2, minFsckMemory)), nil
	}
	n, err := units.Bytes(flag)
	if err != nil {
		return 0, fmt.Errorf("--memory: %w", err)
	}
	if n < minFsckMemory {
		return 0, fmt.Errorf("--memory must be at least %dMiB", minFsckMemory>>20)
	}
	return int64(min(n, math.MaxInt64)), nil
}

func runFsck(cmd *cobra.Command, f *confFlags, opt repair.FsckOptions, memory string, asJSON bool) error {
	c, err := f.load()
	if err != nil {
		return err
	}
	if opt.MemoryBytes, err = fsckMemory(memory); err != nil {
		return err
	}
	lean.Memory(opt.MemoryBytes)
	env, err := connect.ToolEnv(c)
	if err != nil {
		return err
	}
	if opt.UndoPath == "" {
		opt.UndoPath = "capstan-fsck-" + time.Now().Format("20060102-150405") + ".undo"
	}
	meter := newMeter(cmd.ErrOrStderr())
	opt.Progress = meter.show
	opt.Warn = func(text string) {
		meter.end()
		warnf(cmd, "%s", text)
	}
	rep, undone, err := repair.Fsck(cmd.Context(), env, opt)
	meter.end()
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	if opt.Undo != "" {
		if asJSON {
			return printJSON(cmd, map[string]int{"undone": undone})
		}
		fmt.Fprintf(out, "%d changes put back\n", undone)
		return nil
	}
	if asJSON {
		err = printJSON(cmd, rep)
	} else {
		err = printFsck(out, rep)
	}
	if code := rep.Exit(); err == nil && code != walk.ExitClean {
		err = exitError(code)
	}
	return err
}

func printFsck(out io.Writer, rep *walk.Report) error {
	left := 0
	for i := range rep.Findings {
		if !rep.Findings[i].Repaired {
			left++
		}
		if _, err := fmt.Fprintln(out, printable.Escape(rep.Findings[i].Text())); err != nil {
			return err
		}
	}
	if rep.Reused > 0 {
		if _, err := fmt.Fprintf(out, "resumed: %d unchanged objects were not read again\n", rep.Reused); err != nil {
			return err
		}
	}
	how := "the rank down"
	if rep.Live {
		how = "the rank running"
	}
	if s := rep.Sum; rep.Path != "" {
		if _, err := fmt.Fprintf(out, "not checked: %s\n", strings.Join(rep.Unchecked, "; ")); err != nil {
			return err
		}
		if _, err := fmt.Fprintf(out, "%s: %d directories, %d names, %d inodes, %s: ", printable.Escape(rep.Path), s.Dirs, s.Names, s.Inodes, how); err != nil {
			return err
		}
	} else {
		if _, err := fmt.Fprintf(out, "%d directories, %d names, %d inodes, %d data objects, %s: ", s.Dirs, s.Names, s.Inodes, s.DataObjects, how); err != nil {
			return err
		}
	}
	var err error
	switch {
	case len(rep.Findings) == 0:
		_, err = fmt.Fprintln(out, "clean")
	case rep.UndoLog != "":
		_, err = fmt.Fprintf(out, "%d found, %d left; %d changes, their old bytes are in %s\n", len(rep.Findings), left, rep.Changes, rep.UndoLog)
	default:
		_, err = fmt.Fprintf(out, "%d found, %d left\n", len(rep.Findings), left)
	}
	return err
}

// meter shows progress and what is left. On a terminal it rewrites one line. Elsewhere it adds a line
// now and then, and so none during a short check.
type meter struct {
	out         io.Writer
	terminal    bool
	what        string
	begun, last time.Time
}

const meterLogEvery = 30 * time.Second

func newMeter(w io.Writer) *meter {
	m := &meter{out: w, last: time.Now()}
	if f, ok := w.(*os.File); ok {
		_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
		m.terminal = err == nil
	}
	return m
}

func (m *meter) show(what string, done, total int) {
	now, changed := time.Now(), what != m.what
	if changed {
		m.what, m.begun = what, now
	}
	switch waited := now.Sub(m.last); {
	case m.terminal && (changed || waited >= 200*time.Millisecond):
		_, _ = fmt.Fprintf(m.out, "\r\x1b[K%s", meterLine(what, done, total, now.Sub(m.begun))) // a check goes on without its progress line
	case !m.terminal && waited >= meterLogEvery:
		_, _ = fmt.Fprintln(m.out, meterLine(what, done, total, now.Sub(m.begun)))
	default:
		return
	}
	m.last = now
}

// meterLine is one line of progress: the time that is left is guessed by the speed so far.
func meterLine(what string, done, total int, took time.Duration) string {
	s := fmt.Sprintf("%s: %d of %d", what, done, total)
	if done > 0 && done < total && took > time.Second {
		s += fmt.Sprintf(", %v left", (took * time.Duration(total-done) / time.Duration(done)).Round(time.Second))
	}
	return s
}

func (m *meter) end() {
	if m.terminal && m.what != "" {
		fmt.Fprint(m.out, "\r\x1b[K")
	}
}
