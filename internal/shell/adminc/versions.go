package adminc

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// Version says which release a daemon or mount runs.
type Version struct {
	Name    string     `json:"name"`
	At      string     `json:"at"`
	Level   wire.Level `json:"level"` // 0: unknown
	Release string     `json:"release"`
	Note    string     `json:"note"`
}

// releaseOfLevel names the version of mounts, which report only their level, and of daemons that are
// too old to be asked.
var releaseOfLevel = map[wire.Level]string{
	wire.Level1: "0.1.0",
	wire.Level2: "0.2.0",
	wire.Level3: "0.3.0",
	wire.Level4: "0.4.0",
	wire.Level5: "0.5.0",
	wire.Level6: "0.6.0",
	wire.Level7: "0.7.0",
}

func (v *Version) setLevel(level wire.Level) {
	v.Level = level
	v.Release = releaseOfLevel[level]
	if level < wire.CurrentLevel {
		v.Note = "needs upgrade"
	}
}

// DaemonVersions asks all daemons of the maps, if those are known.
func (c *Client) DaemonVersions(ctx context.Context) []Version {
	m := c.Maps()
	if m.Err != nil {
		return nil
	}
	addrs := m.Addrs()
	names := slices.Sorted(maps.Keys(addrs))
	list := make([]Version, len(names))
	Each(names, func(i int, name string) {
		list[i] = Version{Name: name, At: addrs[name]}
		if err := c.askVersion(ctx, &list[i]); err != nil {
			list[i].Note = err.Error()
		}
	})
	return list
}

// Versions lists all daemons, and then the mounts that are connected to rank 0, as every mount is.
func (c *Client) Versions(ctx context.Context) ([]Version, error) {
	m := c.Maps()
	if m.Err != nil {
		return nil, m.Err
	}
	list := c.DaemonVersions(ctx)
	var rankLevel wire.Level
	if i := slices.IndexFunc(list, func(v Version) bool { return v.Name == "mds."+m.FS.Ranks[0].Daemon.Name }); i >= 0 {
		rankLevel = list[i].Level
	}
	const unknown = "unknown until rank 0 is upgraded"
	if rankLevel == wire.Level1 {
		return append(list, Version{Name: "mounts", Note: unknown}), nil
	}
	ranks, _, err := SurveyRanks[[]Version](ctx, c, 0, "client-levels")
	if err != nil {
		return append(list, Version{Name: "mounts", Note: err.Error()}), nil
	}
	for _, v := range ranks[0].Value {
		// A connection has the lower level of its ends.
		v.setLevel(v.Level)
		if v.Level == rankLevel && rankLevel < wire.CurrentLevel {
			v.Release, v.Note = v.Release+" or later", unknown
		}
		list = append(list, v)
	}
	return list, nil
}

// askVersion takes the level from the daemon's hello, which every release sends.
func (c *Client) askVersion(ctx context.Context, v *Version) error {
	if v.At == "" {
		return fmt.Errorf("%s is marked down", v.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	caller, err := msgr.DialCaller(ctx, c.Net, v.At, c.Self, nil)
	if err != nil {
		return err
	}
	caller.Close()
	v.setLevel(caller.Conn().Level())
	if v.Level == wire.Level1 {
		return nil
	}
	return c.Ask(ctx, v.Name, "version", &v.Release)
}
