package conf

import (
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/printable"
)

// Scope says who reads a setting that can be set for the whole cluster, and when.
type Scope struct {
	Roles []string // mon, osd, mds or mount
	Live  bool     // running daemons follow a change; otherwise it is read at the next start
}

func live(roles ...string) Scope    { return Scope{Roles: roles, Live: true} }
func atStart(roles ...string) Scope { return Scope{Roles: roles} }

// shared lists the settings that the monitors can keep.
var shared = map[string]Scope{
	"log_level": live("mon", "osd", "mds"),
	"slow_op":   live("osd", "mds"),

	"osd_down_grace": live("mon"),
	"osd_drop_grace": live("mon"),
	"osd_out_after":  live("mon"),
	"balance_every":  live("mon"),
	"quarantine":     live("mon"),

	"recovery_rate": live("osd"),
	"ec_after":      live("osd"),
	"scrub_every":   live("osd"),
	"repl_grace":    live("osd"),
	"osd_heartbeat": live("osd"),

	"replication_network": live("osd"),

	"mds_per_server":          live("mds"),
	"mds_cache_memory":        live("mds"),
	"mds_max_caps_per_client": live("mds"),
	"snapshot_takers":         live("mds"),
	"mds_balance":             live("mds"),
	"mds_balance_names":       atStart("mds"),
	"mds_balance_interval":    atStart("mds"),
	"mds_balance_min_gain":    atStart("mds"),
	"mds_balance_min_load":    atStart("mds"),
	"mds_freeze_budget":       atStart("mds"),
	"mds_freeze_names":        atStart("mds"),
	"mds_max_file_locks":      atStart("mds"),
	"mds_rstat_lag":           atStart("mds"),
	"mds_standby_replay":      atStart("mds"),
	"mds_dir_split":           atStart("mds"),
	"mds_recovery_budget":     atStart("mds"),
	"object_size":             atStart("mds"),
	"inline_max":              atStart("mds"),
	"revoke_deadline":         atStart("mds"),

	"dirty_expire":      atStart("mount"),
	"dirty_max":         atStart("mount"),
	"read_spread":       atStart("mount"),
	"caps_wanted_delay": atStart("mount"),
}

// notShared says why the other settings cannot be. Those that it lacks describe one host.
var notShared = []struct {
	names  []string
	reason string
}{
	{[]string{"cluster", "mon_addrs", "mon_raft_addrs", "mon_election", "auth_key", "auth_daemon_key", "auth_optional", "auth_cert_lifetime"},
		"it is needed before the monitors answer; set it in each host's file"},
	{[]string{"osd_lease", "beacon_interval", "session_validity"},
		"it is the length of a lease, and a daemon that restarted with a shorter one would not wait for " +
			"the leases of the others; set it in each server's file while the cluster is stopped"},
	{[]string{"pool_size", "pool_min_size", "pg_num_meta", "pg_num_data"},
		"it only applies to a new cluster; use `capstan pool set`"},
	{[]string{"ranks"}, "only `capstan dev up` reads it; use `capstan fs set ranks`"},
	{[]string{"mons", "osds", "standbys", "wrong"}, "only `capstan dev up` reads it"},
}

// Scope returns the zero Scope for a setting that cannot be set for the whole cluster.
func (k *Knob) Scope() Scope { return shared[k.Name] }

// Shared reports whether the setting can be set for the whole cluster.
func (k *Knob) Shared() bool { return k.Scope().Roles != nil }

// Effect says when a change for the whole cluster takes effect.
func (s Scope) Effect() string {
	switch {
	case s.Roles == nil:
		return ""
	case s.Live:
		return "at once"
	case slices.Contains(s.Roles, "mount"):
		return "at the next mount"
	}
	return "at the next start"
}

// LookupShared is Lookup for a setting of the whole cluster. Its error says why one cannot be.
func LookupShared(name string) (*Knob, error) {
	k, err := Lookup(name)
	if err != nil || k.Shared() {
		return k, err
	}
	reason := "it describes one host, as paths, addresses and disks do; set it in that host's file"
	for _, row := range notShared {
		if slices.Contains(row.names, name) {
			reason = row.reason
		}
	}
	return nil, fmt.Errorf("%s cannot be set for the whole cluster: %s", name, reason)
}

// maxSharedBytes bounds a value, which the monitors send to every daemon and mount.
const maxSharedBytes = 256

// ParseShared checks a value for the whole cluster, and returns it in its usual form.
func ParseShared(name, text string) (string, error) {
	k, err := LookupShared(name)
	if err != nil {
		return "", err
	}
	if text == "" || len(text) > maxSharedBytes {
		return "", fmt.Errorf("%s needs a value of 1 to %d bytes; `capstan config unset %[1]s` removes it", printable.Word(name), maxSharedBytes)
	}
	c := &Config{}
	if err := k.Set(c, text); err != nil {
		return "", err
	}
	if k.Value(c) == "" {
		return "", fmt.Errorf("%s = %q: the list is empty; `capstan config unset %[1]s` removes it", printable.Word(name), text)
	}
	return k.Value(c), nil
}

// Value is the setting's value for display, in a form that its flag accepts.
func (k *Knob) Value(c *Config) string {
	if list, ok := k.field(c).(*[]string); ok {
		return strings.Join(*list, ",")
	}
	text := strings.Trim(k.shown(c), `"`)
	if k.Unit == "s" { // 2h, not 2h0m0s
		text = strings.Replace(strings.Replace(text, "m0s", "m", 1), "h0m", "h", 1)
	}
	return text
}
