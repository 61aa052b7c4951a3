package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// singleValue wraps a flag that holds one value. pflag would keep the last one without a word, and
// knows only Go's syntax for numbers.
type singleValue struct {
	pflag.Value
	cmd   *cobra.Command
	name  string
	given *string
}

// checkFlags makes all verbs read their flags alike.
func checkFlags(cmd *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		switch f.Value.(type) {
		case pflag.SliceValue, *singleValue:
		default:
			if f.DefValue == "0s" {
				f.DefValue = "0" // so that the help still leaves it out
			}
			f.Value = &singleValue{Value: f.Value, cmd: cmd, name: f.Name}
		}
	}
	cmd.Flags().VisitAll(wrap)
	cmd.PersistentFlags().VisitAll(wrap)
	for _, c := range cmd.Commands() {
		checkFlags(c)
	}
}

func (v *singleValue) Set(text string) error {
	if v.given != nil && *v.given != text {
		if !v.overrides() {
			return fmt.Errorf("it takes one value, and has %q already", *v.given)
		}
		v.cmd.PrintErrf("warning: --%s %q replaces %q\n", v.name, text, *v.given)
	}
	v.given = &text
	err := v.Value.Set(text)
	if err == nil || conf.IsFlag(v.Value) {
		return err
	}
	switch v.Type() {
	case "duration":
		d, err := units.Duration(text)
		if err != nil {
			return err
		}
		return v.Value.Set(d.String())
	case "int", "int64", "uint32", "uint64":
		n, err := units.Count(text)
		if err == nil && v.Value.Set(strconv.FormatUint(n, 10)) != nil {
			return fmt.Errorf("%s is too large", strings.TrimSpace(text))
		}
		return err
	}
	return err
}

// overrides reports whether the flag is one layer of the configuration, where a later value wins.
// Wrapper scripts give defaults for these.
func (v *singleValue) overrides() bool { return v.name == "conf" || conf.IsFlag(v.Value) }
