package conf

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/capstan-fs/capstan/wire"
)

// Source says where a value comes from.
type Source string

// The sources. Each overrides those before it.
const (
	FromDefault     Source = "default"
	FromCluster     Source = "cluster"
	FromFile        Source = "file"
	FromEnvironment Source = "environment"
	FromFlag        Source = "flag"
)

var defaults = sync.OnceValue(Default)

// Source returns where c has the setting from. A value that a program has assigned counts as a flag.
func (k *Knob) Source(c *Config) Source {
	if s, ok := c.sources[k.Name]; ok {
		return s
	}
	if k.text(c) != k.text(defaults()) {
		return FromFlag
	}
	return FromDefault
}

// setFrom is Set that records the source.
func (k *Knob) setFrom(c *Config, v any, s Source) error {
	err := k.Set(c, v)
	if err == nil {
		k.record(c, s)
	}
	return err
}

// record leaves the sources of copies of c as they are.
func (k *Knob) record(c *Config, s Source) {
	sources := map[string]Source{}
	maps.Copy(sources, c.sources)
	sources[k.Name] = s
	c.sources = sources
}

// Copy gives dst the value and the source that the setting has in src.
func (k *Knob) Copy(dst, src *Config) {
	reflect.ValueOf(k.field(dst)).Elem().Set(reflect.ValueOf(k.field(src)).Elem())
	k.record(dst, k.Source(src))
}

// Variable is the name of a shared setting in the environment.
func (k *Knob) Variable() string { return "CAPSTAN_" + strings.ToUpper(k.Name) }

// IsVariable reports whether every command reads a variable of the environment.
func IsVariable(name string) bool {
	return name == "CAPSTAN_CONF" || variables()[name]
}

// MisspeltVariables describes the entries of an environment that have no effect, but nearly the name of a variable.
// Other names with the prefix belong to tests, scripts or Kubernetes.
func MisspeltVariables(environment []string) (problems []string) {
	const maxTypos = 2
	names := []string{"CAPSTAN_CONF"}
	for i := range Knobs {
		if Knobs[i].Shared() {
			names = append(names, Knobs[i].Variable())
		}
	}
	for _, entry := range environment {
		name, _, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, "CAPSTAN_") || slices.Contains(names, name) {
			continue
		}
		if i := slices.IndexFunc(names, func(known string) bool { return distance(name, known) <= maxTypos }); i >= 0 {
			problems = append(problems, fmt.Sprintf("$%s has no effect; did you mean $%s?", name, names[i]))
		}
	}
	return problems
}

// CheckVariable returns the error that ApplyEnvironment would have for one variable.
func CheckVariable(name, value string) error {
	if !variables()[name] {
		return nil
	}
	values := map[string]string{name: value}
	return Default().ApplyEnvironment(func(name string) string { return values[name] })
}

// variables tells for each name whether it sets a shared setting.
var variables = sync.OnceValue(func() map[string]bool {
	names := map[string]bool{}
	for i := range Knobs {
		names[Knobs[i].Variable()] = Knobs[i].Shared()
	}
	return names
})

// ApplyEnvironment sets the shared settings that have a variable, such as CAPSTAN_LOG_LEVEL.
func (c *Config) ApplyEnvironment(getenv func(string) string) error {
	for i := range Knobs {
		k := &Knobs[i]
		if text := getenv(k.Variable()); text != "" && k.Shared() {
			if err := k.setFrom(c, text, FromEnvironment); err != nil {
				return fmt.Errorf("$%s: %w", k.Variable(), err)
			}
		}
	}
	return nil
}

// WithCluster returns a copy of c in which the cluster's values replace the defaults. It leaves out
// values that this release does not understand, and names them in the error.
func (c *Config) WithCluster(s *wire.Settings) (*Config, error) {
	next := *c
	var errs []error
	for _, e := range s.All() {
		k, err := LookupShared(e.Name)
		if err == nil && k.Source(c) == FromDefault {
			var parsed Config // a failed Set may have changed it
			if err = k.setFrom(&parsed, e.Value, FromCluster); err == nil {
				k.Copy(&next, &parsed)
			}
		}
		errs = append(errs, err)
	}
	return &next, errors.Join(errs...)
}

// Reread returns c as it would be if the process started now, with the same environment and flags.
// Only shared settings are read again.
func (c *Config) Reread() (*Config, error) {
	if c.Path == "" {
		return c, nil
	}
	file, err := Load(c.Path)
	if err != nil {
		return c, err
	}
	next := *c
	for i := range Knobs {
		if k := &Knobs[i]; k.Shared() && (k.Source(c) == FromDefault || k.Source(c) == FromFile) {
			k.Copy(&next, file)
		}
	}
	return &next, nil
}
