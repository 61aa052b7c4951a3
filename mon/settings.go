package mon

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// SettingEdit sets a value for the whole cluster, or unsets it if Value is empty. The shell of the
// leader has checked the name and the value, so that monitors of different releases apply it alike.
type SettingEdit struct {
	_msgpack    struct{} `msgpack:",as_array"`
	Name, Value string
	Automatic   bool `wire:"optional,5"` // the leader changes MDSPerServer
}

func (c *SettingEdit) String() string {
	if c.Value == "" {
		return "unset " + c.Name
	}
	return fmt.Sprintf("set %s to %s", c.Name, c.Value)
}

func (c *SettingEdit) apply(e *edit) error {
	switch {
	case c.Automatic && !e.old.mayAddDaemons():
		return refuse(EAGAIN, "an administrator has just set %s", c.Name)
	case c.Name == MDSPerServer && c.Automatic != e.old.policy().AutoMDS:
		e.editPolicy().AutoMDS = c.Automatic
	}
	if e.old.Settings.Get(c.Name) == c.Value {
		return nil
	}
	entries := slices.DeleteFunc(slices.Clone(e.old.Settings.All()), func(s wire.Setting) bool { return s.Name == c.Name })
	if c.Value != "" {
		entries = append(entries, wire.Setting{Name: c.Name, Value: c.Value})
		slices.SortFunc(entries, func(a, b wire.Setting) int { return cmp.Compare(a.Name, b.Name) })
	}
	e.settings = &wire.Settings{Entries: entries}
	return nil
}

// editSetting reads `config set NAME VALUE` and `config unset NAME`.
func (l *Leader) editSetting(args []string) (Change, error) {
	if !l.state.finalized() { // the change would keep monitors from going back to an older release
		return nil, refuse(EOPNOTSUPP, "the monitors keep settings only after an upgrade is complete: "+
			"upgrade every monitor, then run `capstan mon finalize`")
	}
	c := &SettingEdit{Name: args[0]}
	if len(args) > 1 {
		c.Value = args[1]
	}
	if c.Name == MDSPerServer {
		return c, checkMDSCount(l.state.FS, c.Value)
	}
	return c, nil
}

func (l *Leader) showSettings() any { return append([]wire.Setting{}, l.state.Settings.All()...) }

// Tune replaces the leader's settings. Waits that have begun are measured against the new times.
func (l *Leader) Tune(set Settings) {
	l.set = set
	l.judge.Tune(set.triage())
}
