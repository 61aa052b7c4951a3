package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/jobfile"
)

// jobFlag is --job, with which a verb takes its arguments and further flags from the file of its unit.
type jobFlag struct {
	cmd  *cobra.Command
	spec jobfile.Spec
	job  string
	// leftOut is a flag that has no effect in the file, because the command line asks for a single action.
	leftOut string
	// byHand counts the values of each list flag that come from the command line, and that the timer lacks.
	byHand map[string]int
}

func addJobFlag(cmd *cobra.Command, spec jobfile.Spec) *jobFlag {
	j := &jobFlag{cmd: cmd, spec: spec}
	cmd.Flags().StringVar(&j.job, "job", "", "use the settings of the unit with this `name`, or in this file")
	withoutJob := cmd.Args
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if j.given() {
			return cobra.NoArgs(cmd, args)
		}
		return withoutJob(cmd, args)
	}
	return j
}

func (j *jobFlag) given() bool { return j.cmd.Flags().Changed("job") }

func (j *jobFlag) name() string {
	name, _ := j.spec.Locate(j.job)
	return name
}

// load sets the job's flags and variables, and returns its arguments. After an error, the configuration is still
// that of the job if that can be told.
func (j *jobFlag) load() ([]string, error) {
	_, path := j.spec.Locate(j.job)
	unit, err := j.spec.AskSystemd(j.cmd.Context(), j.job)
	if err != nil {
		warnf(j.cmd, "%v", err)
	}
	j.spec.Unit = unit
	j.countByHand()
	job, err := j.spec.Read(path, os.Getenv)
	if err = cmp.Or(err, j.checkStartFlags()); err == nil {
		err = restartWith(job.Runtime)
	}
	for name, value := range job.Variables {
		err = errors.Join(err, os.Setenv(name, value))
	}
	if err == nil {
		err = j.setFlags(job)
	}
	if err != nil {
		return job.Args, errors.Join(err, j.setConf(job.Options))
	}
	return job.Args, nil
}

func (j *jobFlag) countByHand() {
	j.byHand = map[string]int{}
	j.cmd.Flags().Visit(func(f *pflag.Flag) {
		if list, isList := f.Value.(pflag.SliceValue); isList && !slices.Contains(j.spec.Unit.StartFlags(), f.Name) {
			j.byHand[f.Name] = len(list.GetSlice())
		}
	})
}

// checkStartFlags refuses a run by hand that lacks a flag which a drop-in has added to the unit's command.
func (j *jobFlag) checkStartFlags() error {
	for _, name := range j.spec.Unit.StartFlags() {
		flag := j.cmd.Flag(name)
		if flag != nil && !flag.Changed && !slices.Contains([]string{"apply", "quiet", "json", "record"}, name) {
			return fmt.Errorf("the unit's ExecStart has --%s, and this command does not: give it too, or move it to %s",
				name, jobfile.Options)
		}
	}
	if j.spec.Unit.ExcludesMoreThan(os.Args) {
		return fmt.Errorf("the unit's ExecStart has an exclusion that this command lacks: give it too, or move it to %s",
			jobfile.Options)
	}
	return nil
}

// restartWith runs this command anew if its environment lacks some of the variables.
func restartWith(variables map[string]string) error {
	maps.DeleteFunc(variables, func(name, value string) bool { return os.Getenv(name) == value })
	if len(variables) == 0 {
		return nil
	}
	self, err := os.Executable()
	for name, value := range variables {
		err = errors.Join(err, os.Setenv(name, value))
	}
	if err != nil {
		return err
	}
	return syscall.Exec(self, os.Args, os.Environ())
}

func (j *jobFlag) setFlags(job jobfile.Job) error {
	flags := j.cmd.Flags()
	// Only the command line decides between a preview and a run.
	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	own.SetOutput(j.cmd.ErrOrStderr())
	own.Usage = func() {}
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name == "apply" || f.Name == "quiet" {
			own.BoolP(f.Name, f.Shorthand, false, "")
		} else if f.Name == j.leftOut || f.Name == "conf" && f.Changed { // the command line chooses the cluster
			own.String(f.Name, "", "")
		} else if f.Name != "help" {
			own.AddFlag(f)
		}
	})
	err := own.Parse(slices.Concat(job.Flags, job.Options))
	clash := "" // with the flags of the timer's run, which a preview lacks
	own.Visit(func(f *pflag.Flag) {
		if slices.Contains([]string{"on", "record", "forget"}, f.Name) {
			clash = f.Name
		}
	})
	switch {
	case err != nil:
	case clash != "":
		err = fmt.Errorf("%s has --%s, with which the timer cannot run: remove it", jobfile.Options, clash)
	case own.NArg() > 0:
		err = fmt.Errorf("%s has the word %.80q, which belongs to no flag; comments need lines of their own", jobfile.Options, own.Arg(0))
	case own.Changed("apply") && own.Lookup("apply").Value.String() == "false":
		err = fmt.Errorf("%s cannot turn --apply off: disable the timer", jobfile.Options)
	default:
		err = checkSlips(j.cmd, job.Args, slices.Concat(os.Args, job.Options))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", job.Path, err)
	}
	return nil
}

// setConf takes --conf from flags that cannot all be parsed.
func (j *jobFlag) setConf(words []string) error {
	conf := j.cmd.Flag("conf")
	if conf == nil || conf.Changed {
		return nil
	}
	only := pflag.NewFlagSet("", pflag.ContinueOnError)
	only.ParseErrorsAllowlist.UnknownFlags = true
	only.Usage = func() {}
	only.AddFlag(conf)
	return only.Parse(words)
}

// checkSettingsCmd precedes the units of the server and the S3 gateway. Those start even if it fails.
func checkSettingsCmd() *cobra.Command {
	return &cobra.Command{Use: "check-settings FILE", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			lines, err := jobfile.Ignored(args[0])
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			for _, line := range lines {
				warnf(cmd, "%s: %v", args[0], line)
			}
			return err
		}}
}
