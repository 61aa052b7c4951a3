package main

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

// printLosses leaves out what the acceptance of the losses ends, if that follows.
func printLosses(cmd *cobra.Command, mountpoint string, report client.LossReport, accepting bool) error {
	if report.Omitted > 0 {
		cmd.PrintErrf("%d earlier losses are only in the mount's log\n", report.Omitted)
	}
	if report.Others > 0 {
		cmd.PrintErrf("%d losses concern the files of other users, and only root sees them\n", report.Others)
	}
	out := cmd.OutOrStdout()
	var err error
	switch {
	case len(report.Losses) > 0:
		err = printLossTable(out, mountpoint, report.Losses)
	case report.Omitted+report.Others > 0 || len(report.Stopped) > 0:
		_, err = fmt.Fprintln(out, "no loss of yours is listed")
	default:
		_, err = fmt.Fprintln(out, "nothing was lost")
	}
	// The standard output has only the table, as scripts expect.
	for _, program := range report.Stopped {
		if program.Lock || !accepting {
			_, lineErr := printable.Fprintf(cmd.ErrOrStderr(), "%s\n", describeStop(mountpoint, program))
			err = errors.Join(err, lineErr)
		}
	}
	if !accepting && report.Pending > 0 {
		cmd.PrintErrln("Your syncs on this mount fail. Check these files, and then run `capstan lost --accept`.")
	}
	return err
}

func printLossTable(out io.Writer, mountpoint string, losses []client.Loss) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	_, err := fmt.Fprintln(w, "TIME\tLOST\tBYTES\tPATH")
	for _, l := range losses {
		size := "-"
		if l.Bytes > 0 {
			size = strconv.FormatUint(l.Bytes, 10)
		}
		_, rowErr := printable.Fprintf(w, "%s\t%s\t%s\t%s\n", l.Time.Local().Format(time.DateTime), l.What, size, pathOnMount(mountpoint, l.Path))
		err = errors.Join(err, rowErr)
	}
	return errors.Join(err, w.Flush())
}

// pathOnMount leaves a path alone whose directory the mount does not know.
func pathOnMount(mountpoint, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Join(mountpoint, path)
	}
	return path
}

// describeStop says who is stopped, and what ends that.
func describeStop(mountpoint string, program client.StoppedProgram) string {
	var files []string
	for _, file := range program.Close {
		files = append(files, pathOnMount(mountpoint, file))
	}
	who, toClose := describeProgram(program), strings.Join(files, ", ")
	switch {
	case program.Lock:
		return fmt.Sprintf("Stopped: %s can change nothing until they close %s, whose lock is lost.", who, toClose)
	case len(files) > 0:
		return fmt.Sprintf("Stopped: %s cannot delete or overwrite older files until they close %s, or the losses are accepted.", who, toClose)
	case program.Session == 0 && len(program.Processes) == 0:
		return fmt.Sprintf("Stopped: %s cannot delete or overwrite older files until the losses are accepted.", who)
	}
	return fmt.Sprintf("Stopped: %s cannot delete or overwrite older files until their session ends, or the losses are accepted.", who)
}

func describeProgram(program client.StoppedProgram) string {
	var processes []string
	for _, p := range program.Processes {
		processes = append(processes, fmt.Sprintf("%d (%s)", p.PID, p.Name))
	}
	ofUser := ""
	if program.UID != nil {
		ofUser = fmt.Sprintf(" of user %d", *program.UID)
	}
	switch {
	case len(processes) == 1:
		return "process " + processes[0] + " and its descendants"
	case len(processes) > 1:
		return "the processes " + strings.Join(processes, ", ") + " and their descendants"
	case program.Except != 0 && program.ExceptAlone:
		return fmt.Sprintf("the processes%s in session %d, except %d,", ofUser, program.Session, program.Except)
	case program.Except != 0:
		return fmt.Sprintf("the processes%s in session %d, except %d and its descendants,", ofUser, program.Session, program.Except)
	case program.Session != 0:
		return fmt.Sprintf("the processes%s in session %d", ofUser, program.Session)
	}
	return "all processes" + ofUser
}
