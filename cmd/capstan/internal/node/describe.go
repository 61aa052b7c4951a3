package node

import (
	"os"

	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
	"github.com/capstan-fs/capstan/wire"
)

// Identity is what a server's directory says of it.
type Identity struct {
	Cluster wire.UUID
	Name    string
	Key     string // the name of its daemon key
	Monitor string // the address of its monitor once it has followed Advertise; empty if it has none
}

// Identify reads that of a server that is set up.
func (o Setup) Identify() (Identity, error) {
	s, err := loadState(o.Dir)
	if err != nil {
		return Identity{}, err
	}
	c, err := conf.Load(o.ConfPath())
	if err != nil {
		return Identity{}, err
	}
	id := Identity{Cluster: c.Cluster, Name: s.Name}
	if s.Monitor {
		id.Monitor = s.Addr
		if o.Advertise != "" {
			id.Monitor = netaddr.WithPortOf(o.Advertise, s.Addr)
		}
	}
	id.Key, err = auth.NameOfKey(c.AuthDaemonKey)
	return id, err
}

// HasDisks reports whether the directory is that of a server with OSDs.
func (o Setup) HasDisks() bool {
	s, err := loadState(o.Dir)
	return err == nil && len(s.Disks) > 0
}

// CheckBlank fails if the directory or a disk may hold data of any cluster. A missing disk may.
func (o Setup) CheckBlank() error {
	if err := o.checkUnused(); err != nil {
		return err
	}
	for _, path := range o.OSDs {
		if _, err := os.Stat(path); err != nil {
			return err
		}
		if _, err := (&disk{Path: path}).owner(wire.UUID{}); err != nil {
			return err
		}
	}
	return nil
}
