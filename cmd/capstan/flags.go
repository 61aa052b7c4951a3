package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/accounts"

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
	v.given = new(text)
	if strings.Contains(v.Type(), "int") { // Go's syntax makes 012 octal
		text = units.TrimZeros(text)
	}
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
		if _, notNumber := strconv.ParseFloat(text, 64); notNumber == nil {
			warnf(v.cmd, "--%s %s means seconds; give a unit, as in %[2]sh", v.name, text)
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

// accountValue is a flag that takes a user or a group.
type accountValue struct {
	id *uint32
	in *accounts.Directory
}

func (v accountValue) String() string { return strconv.FormatUint(uint64(*v.id), 10) }
func (accountValue) Type() string     { return "account" }

func (v accountValue) Set(text string) (err error) {
	if n, notNumber := strconv.ParseUint(units.TrimZeros(text), 0, 32); notNumber == nil {
		*v.id = uint32(n)
		return nil
	}
	*v.id, err = v.in.ID(text)
	return err
}
