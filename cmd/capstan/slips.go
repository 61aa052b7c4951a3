package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/capstan-fs/capstan/internal/base/printable"
)

// The checks in this file apply to every verb.

// excludes is the annotation of a flag that lists, in turns, another flag and why the two do not go together.
const excludes = "capstan_excludes"

// exclusive makes a verb refuse the first flag together with any of the others.
func exclusive(cmd *cobra.Command, why, name string, others ...string) {
	flag := cmd.Flag(name)
	if flag.Annotations == nil {
		flag.Annotations = map[string][]string{}
	}
	for _, other := range others {
		flag.Annotations[excludes] = append(flag.Annotations[excludes], other, why)
	}
}

func checkExclusive(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		for pair := range slices.Chunk(f.Annotations[excludes], 2) {
			if f.Changed && cmd.Flags().Changed(pair[0]) {
				err = fmt.Errorf("%s: leave out --%s or --%s", pair[1], pair[0], f.Name)
			}
		}
	})
	return err
}

// checkSwallowed refuses a value that is one of the verb's flags. After `--exclude $UNSET --dry-run`, the
// command would not be a dry run. A value that the typed words join to its flag by "=" was not swallowed.
func checkSwallowed(cmd *cobra.Command, typed []string) (err error) {
	flags := cmd.Flags()
	isFlag := func(word string) bool {
		name, _, _ := strings.Cut(word, "=")
		if long, isLong := strings.CutPrefix(name, "--"); isLong {
			return flags.Lookup(long) != nil
		}
		letters, isShort := strings.CutPrefix(word, "-")
		isUnknown := func(c rune) bool { return c > unicode.MaxASCII || flags.ShorthandLookup(string(c)) == nil }
		return isShort && letters != "" && !strings.ContainsFunc(letters, isUnknown)
	}
	flags.VisitAll(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, isList := f.Value.(pflag.SliceValue); isList {
			values = list.GetSlice()
		}
		isSwallowed := func(value string) bool { return isFlag(value) && !slices.Contains(typed, "--"+f.Name+"="+value) }
		if i := slices.IndexFunc(values, isSwallowed); f.Changed && i >= 0 {
			err = fmt.Errorf("--%s lacks its value, and has taken %s for it", f.Name, values[i])
		}
	})
	return err
}

// takesEmptyWords has the verbs that pass their arguments on, or for which an empty one is a value.
var takesEmptyWords = []string{"config set", "daemon", "dev score", "lockcert-worker"}

// checkEmpty refuses an empty argument, which is usually an unset variable. As a path it would mean the
// working directory.
func checkEmpty(cmd *cobra.Command, args []string) error {
	if i := slices.Index(args, ""); i >= 0 && !slices.Contains(takesEmptyWords, verbOf(cmd)) {
		return fmt.Errorf("argument %d is empty: say `%s`", i+1, synopsis(cmd))
	}
	return nil
}

// destroying has the last words of the verbs that delete or overwrite data.
var destroying = strings.Fields(`copy destroy drain give-up migrate mirror off purge restore retire revive revoke rm rmtree
	schedule undelete wipe`)

// checkEmptyFlags looks for a flag with an empty value, which most verbs take for its default.
func checkEmptyFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		_, isList := f.Value.(pflag.SliceValue) // which may be empty on purpose
		switch {
		case !isEmpty(f), f.Name == "metrics-listen": // whose empty value turns metrics off
		case slices.Contains(destroying, cmd.Name()) && !isList:
			err = fmt.Errorf("--%s is empty", f.Name)
		default:
			warnf(cmd, "--%s is empty", f.Name)
		}
	})
	return err
}

func isEmpty(f *pflag.Flag) bool {
	if list, isList := f.Value.(pflag.SliceValue); isList {
		return f.Changed && len(list.GetSlice()) == 0
	}
	v, isSingle := f.Value.(*singleValue)
	return isSingle && v.given != nil && *v.given == ""
}

// checkSlips takes the arguments, and all words from which they and the flags were parsed.
func checkSlips(cmd *cobra.Command, args, typed []string) error {
	if err := checkSwallowed(cmd, typed); err != nil {
		return err
	}
	if err := checkExclusive(cmd); err != nil {
		return err
	}
	if err := checkEmptyFlags(cmd); err != nil {
		return err
	}
	return checkEmpty(cmd, args)
}

func verbOf(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

func synopsis(cmd *cobra.Command) string { return strings.TrimSuffix(cmd.UseLine(), " [flags]") }

// warnf tells what a command takes away, or may have misunderstood. The arguments stay text.
func warnf(cmd *cobra.Command, format string, args ...any) {
	cmd.PrintErrln(printable.Escape("warning: " + fmt.Sprintf(format, args...)))
}

// warnOfBareSize tells of a size that has probably lost its unit.
func warnOfBareSize(cmd *cobra.Command, name, text string) {
	if n, notBare := strconv.Atoi(text); notBare == nil && n > 0 && n < 1024 {
		warnf(cmd, "%s %d means bytes; give a unit, as in %[2]dM", name, n)
	}
}
