package mon

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
)

const maxMonitors = 7

var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,69}$`)

// CheckName checks the name of a server or a monitor.
func CheckName(name string) error {
	if name == RootName {
		return fmt.Errorf("the name %q is reserved for the CRUSH root", name)
	}
	if !validName.MatchString(name) {
		return fmt.Errorf("%q is not a valid name: use up to 70 letters, digits, dots, dashes and underscores", name)
	}
	return nil
}

// monMap is the MonMap to change, one epoch on.
func (e *edit) monMap() *clustermap.MonMap {
	if old := e.old.Mon; e.mon == nil {
		e.mon = &clustermap.MonMap{Epoch: old.Epoch + 1, Cluster: old.Cluster, Mons: slices.Clone(old.Mons)}
	}
	return e.mon
}

// MonAdd lists a new monitor. It enters the Raft configuration only when it runs and asks to, so
// a wrong address cannot cost the quorum.
type MonAdd struct {
	_msgpack struct{} `msgpack:",as_array"`
	Info     clustermap.MonInfo
}

func (c *MonAdd) String() string { return "add mon." + c.Info.Name }

func (c *MonAdd) apply(e *edit) error {
	if err := CheckName(c.Info.Name); err != nil {
		return refuse(EINVAL, "%v", err)
	}
	for _, in := range e.old.Mon.Mons {
		switch taken := []string{in.Addr, in.RaftAddr}; {
		case in.Name == c.Info.Name && in.Addr == c.Info.Addr:
			return nil
		case in.Name == c.Info.Name || slices.Contains(taken, c.Info.Addr) || slices.Contains(taken, c.Info.RaftAddr):
			return refuse(EEXIST, "mon.%s exists at %s: choose another name and address", in.Name, in.Addr)
		}
	}
	if len(e.old.Mon.Mons) >= maxMonitors {
		return refuse(EINVAL, "a cluster has at most %d monitors", maxMonitors)
	}
	m := e.monMap()
	m.Mons = append(m.Mons, c.Info)
	return nil
}

// MonRemove takes a monitor off the MonMap, after the shell has taken it out of Raft.
type MonRemove struct {
	_msgpack struct{} `msgpack:",as_array"`
	Name     string
}

func (c *MonRemove) String() string { return "remove mon." + c.Name }

func (c *MonRemove) apply(e *edit) error {
	if _, ok := e.old.Mon.ByName(c.Name); !ok {
		return refuse(ENOENT, "no monitor %q: `capstan mon ls` lists them", c.Name)
	}
	if len(e.old.Mon.Mons) == 1 {
		return refuse(EPERM, "mon.%s is the last monitor: add another first", c.Name)
	}
	m := e.monMap()
	m.Mons = slices.DeleteFunc(m.Mons, func(in clustermap.MonInfo) bool { return in.Name == c.Name })
	return nil
}
