package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/base/smallfile"
	"github.com/capstan-fs/capstan/internal/base/spare"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
	"github.com/capstan-fs/capstan/mon"
)

const (
	confName    = "capstan.conf"
	stateName   = "server.json"
	stateFormat = 1

	// encryptedFormat makes older releases refuse an encrypted server. They would add plain stores.
	encryptedFormat = 2
)

// state is what a server keeps about itself.
type state struct {
	dir       string
	encrypted bool // new disks must allow encryption

	Format  int     `json:"format"`
	ID      string  `json:"id"`
	Name    string  `json:"name"`
	Addr    string  `json:"addr"` // of its monitor; all daemons use the host part
	Founder bool    `json:"founder"`
	Joined  bool    `json:"joined"`  // the monitors have confirmed Name and Addr
	Monitor bool    `json:"monitor"` // start one without asking: the quorum may depend on it
	Disks   []*disk `json:"disks"`

	Forgotten []*disk `json:"forgotten,omitempty"` // encrypted disks, until they are retired or gone
}

func loadState(dir string) (*state, error) {
	s := &state{dir: dir, encrypted: encryption.HasKey(dir)}
	b, err := smallfile.Read(s.file(stateName), maxStateMiB)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(b, s); err != nil {
		return nil, fmt.Errorf("%s: %w", s.file(stateName), err)
	}
	if s.Format != stateFormat && s.Format != encryptedFormat {
		return nil, fmt.Errorf("%s has format %d, and this program reads up to format %d", s.file(stateName), s.Format, encryptedFormat)
	}
	return s, nil
}

// NameIn returns the name of the server whose directory is dir.
func NameIn(dir string) (string, error) {
	s, err := loadState(dir)
	if err != nil {
		return "", fmt.Errorf("%s is not a server's directory: %w", dir, err)
	}
	return s.Name, nil
}

func (s *state) file(name string) string { return filepath.Join(s.dir, name) }

func (s *state) save() error {
	if s.encrypted {
		s.Format = encryptedFormat
	}
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	if err := atomicfile.Write(s.file(stateName), append(b, '\n'), 0o644); err != nil {
		return err
	}
	return spare.Refresh(s.file(stateName))
}

// register tells the monitors of this server, and saves the name and OSD ids that they assign.
func (s *state) register(ctx context.Context, env *connect.Env, started bool) error {
	raftAddr, err := netaddr.NextPort(s.Addr)
	if err != nil {
		return err
	}
	self := mon.Server{ID: s.ID, Name: s.Name, Addr: s.Addr, RaftAddr: raftAddr, Started: started}
	if self.Key, err = auth.NameOfKey(env.Conf.AuthDaemonKey); err != nil {
		return fmt.Errorf("auth_daemon_key: %w", err)
	}
	for _, d := range s.Disks {
		self.Disks = append(self.Disks, d.Disk)
	}
	request, err := json.Marshal(mon.ServerRegister{Server: self, Founder: s.Founder, Named: s.Joined})
	if err != nil {
		return err
	}
	if err := s.save(); err != nil {
		return err
	}
	if _, err := env.MonCommand(ctx, "server", "register", string(request)); err != nil {
		return err
	}
	answer, err := env.MonCommand(ctx, "server", "ls")
	if err != nil {
		return err
	}
	var rows []mon.ServerRow
	if err := json.Unmarshal(answer, &rows); err != nil {
		return err
	}
	i := slices.IndexFunc(rows, func(r mon.ServerRow) bool { return r.ID == s.ID })
	if i < 0 || len(rows[i].Disks) != len(s.Disks) {
		return errors.New("this server's entry was changed while it registered")
	}
	for n, d := range s.Disks {
		d.Disk = rows[i].Disks[n]
	}
	if !s.Joined {
		s.Name, s.Joined = rows[i].Name, true
	}
	return s.save()
}

const maxStateMiB = 4
