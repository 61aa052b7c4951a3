package conf

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/base/fullpath"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/smallfile"
	"github.com/capstan-fs/capstan/internal/base/smalltoml"

	"github.com/BurntSushi/toml"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/wire"
)

// SystemFile is read when neither --conf nor $CAPSTAN_CONF names a file.
const SystemFile = "/etc/capstan/capstan.conf"

// Find says which file to read: the flag's, else the environment's, else the system's.
func Find(flag string) string {
	if flag != "" {
		return flag
	}
	if env := os.Getenv("CAPSTAN_CONF"); env != "" {
		return env
	}
	return defaultFile()
}

// ErrLocked says that the configuration of an encrypted server cannot be read yet.
var ErrLocked = errors.New("encrypted and locked")

// Load reads a file over the defaults.
func Load(path string) (*Config, error) {
	b, err := smallfile.Read(path, maxFileMiB)
	if errors.Is(err, fs.ErrNotExist) && isLocked(path) {
		return nil, fmt.Errorf("%s is %w: start the server, or run `capstan encryption unlock %s`", path, ErrLocked, printable.Word(filepath.Dir(path)))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("no configuration at %s: name one with --conf FILE or $CAPSTAN_CONF (`capstan init`, `join` and `dev up` write capstan.conf in their --dir); %s", path, needsKey)
	}
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w: %s", err, needsKey)
	}
	if err != nil {
		return nil, err
	}
	c, err := Parse(string(b))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	c.Path, err = fullpath.Of(path)
	return c, err
}

// Parse reads the text of a file over the defaults. Up to maxMistakes are reported at once.
func Parse(text string) (*Config, error) {
	var raw map[string]any
	if _, err := smalltoml.Decode(text, &raw); err != nil {
		var pe toml.ParseError
		if errors.As(err, &pe) {
			return nil, syntaxError(text, pe)
		}
		return nil, err
	}
	c := Default()
	keys := make([]string, 0, len(raw))
	for key := range raw {
		keys = append(keys, key)
	}
	sort.Strings(keys)
	var errs []error
	for _, key := range keys {
		if len(errs) == maxMistakes {
			errs = append(errs, errors.New("the other settings were not checked"))
			break
		}
		k, err := Lookup(key)
		if err == nil {
			err = k.setFrom(c, raw[key], FromFile)
		}
		if err != nil {
			errs = append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return c, c.Check()
}

// Check looks at what settings say together.
func (c *Config) Check() error {
	if c.PoolMinSize > c.PoolSize {
		return fmt.Errorf("pool_min_size = %d is more than pool_size = %d: no write would ever be allowed", c.PoolMinSize, c.PoolSize)
	}
	if n := len(c.MonAddrs); n > 1 && len(c.MonRaftAddrs) > 0 && len(c.MonRaftAddrs) != n {
		return fmt.Errorf("mon_addrs has %d monitors, mon_raft_addrs has %d: name one address of each kind for every monitor", n, len(c.MonRaftAddrs))
	}
	if n := c.Mons; n%2 == 0 && n > 0 {
		return fmt.Errorf("%d monitors bear no more losses than %d: choose an odd number", n, n-1)
	}
	_, err := wrong.Parse(c.Wrong)
	return err
}

// Lookup finds a knob by name; the error for a wrong name suggests a right one.
func Lookup(name string) (*Knob, error) {
	best, bestDistance := "", len(name)/3+2
	for i := range Knobs {
		if Knobs[i].Name == name {
			return &Knobs[i], nil
		}
		if len(name)-len(Knobs[i].Name) >= bestDistance { // the distance is no less, and costs time for each byte
			continue
		}
		if d := distance(name, Knobs[i].Name); d < bestDistance {
			best, bestDistance = Knobs[i].Name, d
		}
	}
	if best == "" {
		return nil, fmt.Errorf("%s: no such setting (`capstan config --docs` lists them)", name)
	}
	return nil, fmt.Errorf("%s: no such setting; did you mean %s?", name, best)
}

// distance counts the insertions, deletions and replacements between a and b.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			diagonal, row[j+1] = row[j+1], min(diagonal+cost, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}

// Text writes the settings that differ from the defaults as a file.
func (c *Config) Text() string {
	def := Default()
	var b strings.Builder
	for i := range Knobs {
		k := &Knobs[i]
		if v := k.text(c); v != k.text(def) {
			fmt.Fprintf(&b, "%s = %s\n", k.Name, v)
		}
	}
	return b.String()
}

// All writes every setting with its value.
func (c *Config) All() string {
	var b strings.Builder
	for i := range Knobs {
		fmt.Fprintf(&b, "%s = %s\n", Knobs[i].Name, Knobs[i].shown(c))
	}
	return b.String()
}

// text is the knob's value as TOML.
func (k *Knob) text(c *Config) string {
	switch f := k.field(c).(type) {
	case *string:
		if k.Secret && strings.Contains(*f, "\n") && !strings.Contains(*f, "'") {
			return "'''\n" + *f + "'''"
		}
		return fmt.Sprintf("%q", *f)
	case *[]string:
		q := make([]string, len(*f))
		for i, s := range *f {
			q[i] = fmt.Sprintf("%q", s)
		}
		return "[" + strings.Join(q, ", ") + "]"
	case *wire.UUID:
		return fmt.Sprintf("%q", f.String())
	case *time.Duration:
		return fmt.Sprintf("%q", f.String())
	case *bool:
		return fmt.Sprint(*f)
	case *int:
		return fmt.Sprint(*f)
	case *uint64:
		if *f == 0 && k.Def == auto {
			return fmt.Sprintf("%q", auto)
		}
		for _, u := range byteUnits {
			if *f >= u.n && *f%u.n == 0 {
				return fmt.Sprintf("\"%d%s\"", *f/u.n, u.name)
			}
		}
		return fmt.Sprint(*f)
	}
	panic("conf: a knob of unknown type: " + k.Name)
}

// Save writes the file so that a crash leaves the old one or the new one.
func (c *Config) Save(path string) error {
	text := "# Settings of this cluster. `capstan config --docs` explains each; what is not here has its default.\n" + c.Text()
	return atomicfile.Write(path, []byte(text), c.fileMode())
}

// Docs is docs/reference/config.md.
func Docs() string {
	var b strings.Builder
	b.WriteString("# Settings\n\n")
	b.WriteString("<!-- Generated by make docs from internal/shell/conf/knobs.go. -->\n\n" +
		"Settings are TOML keys in one file: `--conf FILE`, else `$CAPSTAN_CONF`, else\n" +
		"`" + SystemFile + "`, else `" + ServerDir + "/capstan.conf`.\nProcesses read it at startup. Many settings are also flags\n" +
		"(`osd_size` is `--osd-size`), which override the file. `capstan config` checks and prints the file.\n\n" +
		"The column *cluster* marks the settings that `capstan config set` can\n" +
		"[change for the whole cluster](../guides/maintenance.md#change-a-setting), and says when a change takes\n" +
		"effect. These can also come from the environment (`log_level` is `$CAPSTAN_LOG_LEVEL`). A flag\n" +
		"overrides the environment, that overrides the file, and the file overrides the cluster's value.\n\n" +
		"Write durations as `\"500ms\"`, `\"2m\"`, `\"7d\"` or `\"1w\"`, and sizes as `4096`, `\"64MiB\"` or\n" +
		"`\"1.5TiB\"`. Every size unit is a power of 1024: `4g`, `4GB`, `4Gi` and `4GiB` are equal. Size units\n" +
		"and log levels ignore case. In counts, `\"5k\"` is 5000 and `\"1M\"` a million, while `\"1Ki\"` is 1024.\n" +
		"Flags, mount options and xattrs take the same forms. Addresses are `\"HOST:PORT\"`.\n")
	var groups []string
	for _, k := range Knobs {
		if !slices.Contains(groups, k.Group) {
			groups = append(groups, k.Group)
		}
	}
	for _, g := range groups {
		fmt.Fprintf(&b, "\n## %s\n\n| setting | default | range | cluster | meaning |\n|---|---|---|---|---|\n", g)
		for _, k := range Knobs {
			if k.Group != g {
				continue
			}
			def, rng := "–", "–"
			if k.Def != "" {
				def = "`" + k.Def + "`"
			}
			if k.Min != "" {
				rng = k.Min + "–" + k.Max
			}
			if len(k.OneOf) > 0 {
				rng = strings.Join(k.OneOf, ", ")
			}
			unit := ""
			if k.Unit != "" && k.Unit != "s" && k.Unit != "bytes" {
				unit = " " + k.Unit
			}
			fmt.Fprintf(&b, "| `%s` | %s%s | %s | %s | %s |\n", k.Name, def, unit, rng, cmp.Or(k.Scope().Effect(), "–"), k.Doc)
		}
	}
	return b.String()
}

// maxFileMiB limits a configuration, which has a few keys and certificates.
const maxFileMiB = 4

// maxMistakes keeps the answer to a wrong file short.
const maxMistakes = 20

const needsKey = "this command needs a configuration with a key of the cluster. These work through a mount without one: " +
	"du, find, undelete, snap versions, snap ls DIR, quota report, sync, lost and watch"
