package volume

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// keyName is volume.NAME, or volume.NAME@HOST with a hash for a host that does not fit.
func keyName(name, host string) string {
	const maxHost = 40
	switch {
	case host == "":
		return "volume." + name
	case len(host) > maxHost || !validName.MatchString(host):
		host = fmt.Sprintf("_%.16x", sha256.Sum256([]byte(host)))
	}
	return "volume." + name + "@" + host
}

func (m *Manager) hasKeys() bool { return auth.IdentityOf(m.env.Net) != nil }

// Config returns a configuration with the volume's key. With a host, the key is that host's alone,
// so that Fence can revoke it. In an open cluster the configuration has no key.
func (m *Manager) Config(ctx context.Context, name, host string) (*conf.Config, error) {
	info, err := m.Usable(ctx, name)
	if err != nil {
		return nil, err
	}
	c, err := m.config(ctx, info, host)
	if err != nil {
		return nil, err
	}
	later, err := m.Get(ctx, name)
	if err == nil && identity(later, host) != identity(info, host) {
		err = fmt.Errorf("volume %s: the one that was asked for %w any more", name, ErrNotFound)
	}
	if errors.Is(err, ErrNotFound) { // the key would outlive its volume
		return nil, errors.Join(err, m.Fence(ctx, name, host))
	}
	return c, err
}

func (m *Manager) config(ctx context.Context, v Info, host string) (*conf.Config, error) {
	if !m.hasKeys() {
		c := conf.Default()
		c.Cluster, c.MonAddrs = m.env.Conf.Cluster, m.env.Monitors().Addrs()
		return c, nil
	}
	return auth.Admin(m.env.MonCommand).Shared(ctx, identity(v, host))
}

func (m *Manager) reserveKey(ctx context.Context, v Info) error {
	if !m.hasKeys() {
		return nil
	}
	return auth.Admin(m.env.MonCommand).Reserve(ctx, identity(v, ""))
}

// checkReservedKey shows that an administrator has adopted a volume. A client key with the path /volumes
// could write a record for any directory, but it cannot make a key.
func (m *Manager) checkReservedKey(ctx context.Context, v Info) error {
	if !m.hasKeys() {
		return nil
	}
	want := identity(v, "")
	keys, err := auth.Admin(m.env.MonCommand).Search(ctx, auth.KeyFilter{NamePrefix: want.Name})
	matches := func(key auth.Entry) bool {
		return key.Name == want.Name && key.Path == want.Path && key.ReadOnly == want.ReadOnly
	}
	if err != nil || slices.ContainsFunc(keys, matches) {
		return err
	}
	return fmt.Errorf("%w: there is no key %s for %q; if the volume is to reach that, run `capstan volume adopt` again",
		ErrUnusable, want.Name, v.Path)
}

func identity(v Info, host string) wire.Identity {
	return wire.Identity{Name: keyName(v.Name, host), Role: wire.RoleClient, Path: v.Path, ReadOnly: v.ReadOnly}
}

// Fence revokes a host's key for a volume. The ranks then evict its mounts, and give their caps to
// others only when the OSDs refuse their writes.
func (m *Manager) Fence(ctx context.Context, name, host string) error {
	if err := CheckName(name); err != nil {
		return err
	}
	return m.revoke(ctx, auth.KeyFilter{NamePrefix: keyName(name, host)}, func(key auth.Entry) bool { return key.Name == keyName(name, host) })
}

// revokeAll revokes every key that is confined to a volume.
func (m *Manager) revokeAll(ctx context.Context, name string) error {
	return m.revoke(ctx, auth.KeyFilter{Below: Path(name)}, func(auth.Entry) bool { return true })
}

// revokeOwn revokes the keys that were made for an adopted volume.
func (m *Manager) revokeOwn(ctx context.Context, v Info) error {
	return m.revoke(ctx, auth.KeyFilter{NamePrefix: keyName(v.Name, "")}, func(key auth.Entry) bool {
		name, _, _ := strings.Cut(key.Name, "@")
		return name == keyName(v.Name, "") && key.Path == v.Path
	})
}

// revokeFormer precedes the creation of a volume. If an earlier one of the name was deleted through a mount, its
// keys are still valid, and would reach the new one. Its own key shows that it existed, and so goes last. Without
// that, a key for the path was made in advance, and stays.
func (m *Manager) revokeFormer(ctx context.Context, name string) error {
	if !m.hasKeys() {
		return nil
	}
	named := auth.KeyFilter{NamePrefix: keyName(name, "")}
	isOwn := func(key auth.Entry) bool {
		volume, _, _ := strings.Cut(key.Name, "@")
		return volume == keyName(name, "")
	}
	keys, err := auth.Admin(m.env.MonCommand).Search(ctx, named)
	if err != nil || !slices.ContainsFunc(keys, isOwn) {
		return err
	}
	if err := m.revoke(ctx, auth.KeyFilter{Below: Path(name)}, func(key auth.Entry) bool { return !isOwn(key) }); err != nil {
		return err
	}
	return m.revoke(ctx, named, isOwn)
}

// FenceOthers revokes a volume's keys of all hosts but one.
func (m *Manager) FenceOthers(ctx context.Context, name, host string) error {
	return m.revoke(ctx, auth.KeyFilter{NamePrefix: keyName(name, "") + "@"}, func(key auth.Entry) bool {
		return key.Name != keyName(name, host)
	})
}

func (m *Manager) revoke(ctx context.Context, among auth.KeyFilter, match func(auth.Entry) bool) error {
	if !m.hasKeys() {
		return nil
	}
	admin := auth.Admin(m.env.MonCommand)
	keys, err := admin.Search(ctx, among)
	if err != nil {
		return err
	}
	for _, key := range keys {
		if match(key) {
			err = errors.Join(err, admin.Revoke(ctx, key.Name))
		}
	}
	if err != nil { // somebody else may have revoked them meanwhile
		if keys, listErr := admin.Search(ctx, among); listErr == nil && !slices.ContainsFunc(keys, match) {
			return nil
		}
	}
	return err
}

// Evict blocklists the sessions that match, given as "HOST:MOUNTPOINT pid N". Unlike Fence, it does
// not keep their mounts from opening new sessions.
func (m *Manager) Evict(ctx context.Context, match func(session string) bool) error {
	// Every client has a session with rank 0.
	ranks, _, err := adminc.SurveyRanks[[]mds.SessionInfo](ctx, m.env.Admin(ctx, ""), 0, "sessions")
	if err != nil {
		return fmt.Errorf("list the sessions: %w", err)
	}
	for _, s := range ranks[0].Value {
		evicted := s.State == "evicting" || s.State == "dead" // to fence those again needs monitors of 0.6.0
		if !evicted && match(fmt.Sprintf("%s pid %d", s.Host, s.PID)) {
			if _, err := m.env.MonCommand(ctx, "blocklist", "add", s.Client, "fenced"); err != nil {
				return err
			}
		}
	}
	return nil
}
