package conf

import "strconv"

// Knob is one setting. Def, Min and Max are written as in the file; without bounds any value
// of the type goes.
type Knob struct {
	Name  string
	Group string
	Unit  string // what a bare number means; empty: the value is no quantity
	Def   string
	Min   string
	Max   string
	OneOf []string
	Doc   string
	field func(*Config) any

	Secret bool // never displayed
}

// auto is the default of a size that its user derives from the host. The field is 0 then.
const auto = "auto"

// Knobs is the table.
var Knobs = []Knob{
	{Name: "cluster", Group: "Cluster", Doc: "UUID of the cluster. Peers with another UUID are refused.",
		field: func(c *Config) any { return &c.Cluster }},
	{Name: "mon_addrs", Group: "Cluster", Doc: "Monitor addresses (host:port). Later changes are remembered beside the file, in FILE.mons.",
		field: func(c *Config) any { return &c.MonAddrs }},
	{Name: "mon_raft_addrs", Group: "Cluster", Doc: "Raft addresses of the monitors, in the same order. Needed only to create a cluster by hand with several monitors, which are named a, b, c in this order.",
		field: func(c *Config) any { return &c.MonRaftAddrs }},

	{Name: "auth_key", Group: "Security", Secret: true, Doc: "Key of mounts and tools. It is PEM: the private key, its certificate and the CA's. Without it they use `auth_daemon_key`.",
		field: func(c *Config) any { return &c.AuthKey }},
	{Name: "auth_daemon_key", Group: "Security", Secret: true, Doc: "Key of this server's daemons, in the same form.",
		field: func(c *Config) any { return &c.AuthDaemonKey }},
	{Name: "auth_optional", Group: "Security", Def: "false", Doc: "Also talk to peers without a key. `capstan auth enable` sets it and `capstan auth require` clears it.",
		field: func(c *Config) any { return &c.AuthOptional }},
	{Name: "auth_cert_lifetime", Group: "Security", Unit: "s", Def: "720h", Min: "2s", Max: "8760h", Doc: "Lifetime of the certificates that a monitor signs. They are renewed after half of it.",
		field: func(c *Config) any { return &c.AuthCertLifetime }},
	{Name: "secret_from", Group: "Security", Doc: "Secret that encrypts the disks: `file:PATH` or `command:COMMAND`. A server remembers the one that it was given, and needs no setting.",
		field: func(c *Config) any { return &c.SecretFrom }},

	{Name: "mon_data", Group: "Daemons", Doc: "Data directory of the monitor. `--data` overrides it.",
		field: func(c *Config) any { return &c.MonData }},
	{Name: "osd_data", Group: "Daemons", Doc: "Data directory of the OSD. `--data` overrides it.",
		field: func(c *Config) any { return &c.OSDData }},
	{Name: "mds_data", Group: "Daemons", Doc: "Data directory of the MDS. It holds only the admin socket and an identity file.",
		field: func(c *Config) any { return &c.MDSData }},
	{Name: "advertise", Group: "Daemons", Doc: "IP address or DNS name at which other hosts reach this one. The default is the source of the route to the monitors.",
		field: func(c *Config) any { return &c.Advertise }},
	{Name: "mon_listen", Group: "Daemons", Doc: "Listen address of a single monitor. By default, monitors listen on their `mon_addrs` entries.",
		field: func(c *Config) any { return &c.MonListen }},
	{Name: "osd_listen", Group: "Daemons", Doc: "Listen address of an OSD. The default is `advertise` with a fixed port from 6800 to 6899.",
		field: func(c *Config) any { return &c.OSDListen }},
	{Name: "mds_listen", Group: "Daemons", Doc: "Listen address of an MDS. The default is as for `osd_listen`.",
		field: func(c *Config) any { return &c.MDSListen }},
	{Name: "replication_network", Group: "Daemons", Doc: "Subnets for traffic between OSDs, such as 10.1.0.0/24. OSDs use the public network where this one is missing or fails.",
		field: func(c *Config) any { return &c.ReplicationNetwork }},
	{Name: "mds_per_server", Group: "Daemons", Unit: "daemons", Def: "1", Min: "1", Max: strconv.Itoa(MaxMDSPerServer), Doc: "Number of MDS daemons that `capstan server` runs. They share the automatic `mds_cache_memory`.",
		field: func(c *Config) any { return &c.MDSPerServer }},
	{Name: "mds_max_file_locks", Group: "Daemons", Unit: "locks", Def: "100000", Min: "10", Max: "10000000", Doc: "File locks per client, held or waiting. Further requests fail with ENOLCK.",
		field: func(c *Config) any { return &c.MaxFileLocks }},
	{Name: "snapshot_takers", Group: "Daemons", Def: "owners", OneOf: []string{"owners", "root"}, Doc: "Who may take snapshots and set schedules: `owners` of directories and root, or only `root`.",
		field: func(c *Config) any { return &c.SnapshotTakers }},
	{Name: "quarantine", Group: "Daemons", Def: "on", OneOf: []string{"on", "warn"}, Doc: "Whether the monitors take half-broken disks and servers out of service (`on`), or only `warn`.",
		field: func(c *Config) any { return &c.Quarantine }},
	{Name: "mds_rstat_lag", Group: "Times", Unit: "s", Def: "1s", Min: "10ms", Max: "1m", Doc: "Delay before recursive statistics propagate upward. Reading them propagates at once. Shorter delays write more journal.",
		field: func(c *Config) any { return &c.RstatLag }},
	{Name: "mds_balance", Group: "Balancing", Def: "true", Doc: "Move directories from busy ranks to idle ones. Rank 0's daemon decides.",
		field: func(c *Config) any { return &c.Balance }},
	{Name: "mds_balance_names", Group: "Balancing", Unit: "clients", Def: "8", Min: "0", Max: "10000", Doc: "Writers needed to spread one directory over ranks. 0 disables spreading. Rank 0's daemon reads this at startup.",
		field: func(c *Config) any { return &c.BalanceNames }},
	{Name: "mds_freeze_budget", Group: "Balancing", Unit: "s", Def: "750ms", Min: "0s", Max: "1m", Doc: "Longest freeze for an automatic subtree migration. A slower one is abandoned and retried. Pins are exempt. 0 means no limit.",
		field: func(c *Config) any { return &c.FreezeBudget }},
	{Name: "mds_freeze_names", Group: "Balancing", Unit: "names", Def: "20000", Min: "100", Max: "100000", Doc: "Entries frozen and migrated at once. Larger subtrees migrate in pieces.",
		field: func(c *Config) any { return &c.FreezeNames }},
	{Name: "mds_balance_interval", Group: "Balancing", Unit: "s", Def: "1s", Min: "1s", Max: "10m", Doc: "Balancer period and half-life of load counters. Use one value on all ranks.",
		field: func(c *Config) any { return &c.BalanceInterval }},
	{Name: "mds_balance_min_gain", Group: "Balancing", Unit: "percent", Def: "20", Min: "5", Max: "90", Doc: "Least load reduction that justifies a migration. It is measured at the busiest rank.",
		field: func(c *Config) any { return &c.BalanceGain }},
	{Name: "mds_balance_min_load", Group: "Balancing", Unit: "percent", Def: "25", Min: "1", Max: "100", Doc: "Load at which a rank counts as busy.",
		field: func(c *Config) any { return &c.BalanceLoad }},

	{Name: "mons", Group: "Cluster", Unit: "daemons", Def: "1", Min: "1", Max: "7", Doc: "Number of monitors, odd. Used by `dev up`.",
		field: func(c *Config) any { return &c.Mons }},
	{Name: "ranks", Group: "Cluster", Unit: "ranks", Def: "1", Min: "1", Max: "16", Doc: "Number of metadata ranks. Used by `dev up`, which can also raise it; `fs set ranks` lowers it.",
		field: func(c *Config) any { return &c.Ranks }},
	{Name: "standbys", Group: "Cluster", Unit: "daemons", Def: "0", Min: "0", Max: "7", Doc: "Number of standby MDS daemons. Used by `dev up`, which can also raise it.",
		field: func(c *Config) any { return &c.Standbys }},
	{Name: "osds", Group: "Storage", Unit: "daemons", Def: "3", Min: "1", Max: "16", Doc: "Number of OSDs in a new cluster.",
		field: func(c *Config) any { return &c.OSDs }},
	{Name: "osd_size", Group: "Storage", Unit: "bytes", Def: "1GiB", Min: "64MiB", Max: "64TiB",
		Doc:   "Space of an OSD for data and its database. Unless set, `capstan server` takes 90 % of the file system. It can grow at a restart, but never shrink.",
		field: func(c *Config) any { return &c.OSDSize }},
	{Name: "osd_device", Group: "Storage", Doc: "Raw block device for an OSD's data. It replaces the block file and `osd_size`. A new OSD needs a blank one.",
		field: func(c *Config) any { return &c.OSDDevice }},
	{Name: "recovery_rate", Group: "Storage", Unit: "bytes", Def: "0B", Min: "0B", Max: "64GiB", Doc: "Most recovery traffic per OSD and second under load. With 0, only the disk and the clients' latency limit it. It does not limit idle OSDs or PGs below `min_size`.",
		field: func(c *Config) any { return &c.RecoveryRate }},
	{Name: "osd_host", Group: "Storage", Doc: "CRUSH host of a new OSD. The default is the host name; `dev up` and `demo` give each OSD its own.",
		field: func(c *Config) any { return &c.OSDHost }},
	{Name: "osd_rack", Group: "Storage", Doc: "CRUSH rack of a new OSD.",
		field: func(c *Config) any { return &c.OSDRack }},
	{Name: "osd_class", Group: "Storage", Doc: "Device class of a new OSD, such as ssd or hdd. By default the OSD asks the kernel whether its disk rotates; `none` sets no class.",
		field: func(c *Config) any { return &c.OSDClass }},
	{Name: "pool_size", Group: "Storage", Unit: "replicas", Def: "3", Min: "1", Max: "8", Doc: "Replicas per object in a new cluster. It is capped at the number of OSDs.",
		field: func(c *Config) any { return &c.PoolSize }},
	{Name: "pool_min_size", Group: "Storage", Unit: "replicas", Def: "0", Min: "0", Max: "8", Doc: "In-sync replicas a write needs, 0 for a majority.",
		field: func(c *Config) any { return &c.PoolMinSize }},
	{Name: "pg_num_meta", Group: "Storage", Unit: "PGs", Def: "8", Min: "1", Max: "65536", Doc: "Initial PG count of the metadata pool.",
		field: func(c *Config) any { return &c.PGNumMeta }},
	{Name: "pg_num_data", Group: "Storage", Unit: "PGs", Def: "16", Min: "1", Max: "65536", Doc: "Initial PG count of the data pool.",
		field: func(c *Config) any { return &c.PGNumData }},
	{Name: "mds_cache_memory", Group: "Storage", Unit: "bytes", Def: auto, Min: "96MiB", Max: "4TiB",
		Doc:   "Memory budget of an MDS process. `auto` is a quarter of the host's or cgroup's memory, divided by `mds_per_server`, at most 64 GiB. A cached file takes about 1.3 KiB.",
		field: func(c *Config) any { return &c.MDSMemory }},
	{Name: "mds_standby_replay", Group: "Storage", Def: "true", Doc: "As a standby, follow a rank's journal to keep the cache warm. The standby then uses up to mds_cache_memory.",
		field: func(c *Config) any { return &c.StandbyReplay }},
	{Name: "mds_max_caps_per_client", Group: "Storage", Unit: "caps", Def: "1000000", Min: "1000", Max: "1000000000",
		Doc:   "Caps per client before the rank recalls some.",
		field: func(c *Config) any { return &c.MDSMaxCaps }},
	{Name: "mds_dir_split", Group: "Storage", Unit: "names", Def: "10000", Min: "100", Max: "1000000000",
		Doc:   "Entries at which a directory or fragment splits.",
		field: func(c *Config) any { return &c.MDSDirSplit }},
	{Name: "object_size", Group: "Storage", Unit: "bytes", Def: "4MiB", Min: "64KiB", Max: "16MiB", Doc: "Data object size for new files.",
		field: func(c *Config) any { return &c.ObjectSize }},
	{Name: "inline_max", Group: "Storage", Unit: "bytes", Def: "4KiB", Min: "0", Max: "4KiB",
		Doc:   "Largest new file whose data is stored in its inode. 0 turns that off.",
		field: func(c *Config) any { return &c.InlineMax }},

	{Name: "session_validity", Group: "Times", Unit: "s", Def: "15s", Min: "3s", Max: "5m",
		Doc:   "Time a client may use its caps after a renewal. Clients renew three times per period.",
		field: func(c *Config) any { return &c.SessionValidity }},
	{Name: "revoke_deadline", Group: "Times", Unit: "s", Def: "10s", Min: "2s", Max: "5m", Doc: "Time to answer a cap revoke before eviction.",
		field: func(c *Config) any { return &c.RevokeDeadline }},
	{Name: "beacon_interval", Group: "Times", Unit: "s", Def: "1s", Min: "100ms", Max: "1m", Doc: "Period of MDS beacons to the monitors. A rank's lease lasts three periods.",
		field: func(c *Config) any { return &c.BeaconInterval }},
	{Name: "osd_lease", Group: "Times", Unit: "s", Def: "2s", Min: "200ms", Max: "1m", Doc: "Length of a PG's read lease. A new primary waits for the old lease to expire.",
		field: func(c *Config) any { return &c.OSDLease }},
	{Name: "repl_grace", Group: "Times", Unit: "s", Def: "3s", Min: "500ms", Max: "5m", Doc: "Time a replica has to acknowledge a write. Then the primary proposes to drop it. One that still runs gets 30s more, or 2m under load.",
		field: func(c *Config) any { return &c.ReplGrace }},
	{Name: "osd_heartbeat", Group: "Times", Unit: "s", Def: "1s", Min: "100ms", Max: "1m", Doc: "Period of pings between OSDs. A peer is reported after four silent periods.",
		field: func(c *Config) any { return &c.OSDHeartbeat }},
	{Name: "osd_down_grace", Group: "Times", Unit: "s", Def: "5s", Min: "500ms", Max: "10m", Doc: "Silence before the monitors mark an OSD down. Values below 3s count as 3s. A report from a peer shortens it.",
		field: func(c *Config) any { return &c.DownGrace }},
	{Name: "osd_drop_grace", Group: "Times", Unit: "s", Def: "2s", Min: "100ms", Max: "10m", Doc: "Time before a lost OSD leaves its in-sync sets. Writes wait meanwhile. One that stopped or crashed leaves at once, unless this is raised to cover restarts.",
		field: func(c *Config) any { return &c.DropGrace }},
	{Name: "scrub_every", Group: "Times", Unit: "s", Def: "168h", Min: "0s", Max: "8760h", Doc: "Deep-scrub period of each PG, 0 for never. Scrubs yield to clients, and resume after a restart.",
		field: func(c *Config) any { return &c.ScrubEvery }},
	{Name: "ec_after", Group: "Times", Unit: "s", Def: "10m", Min: "1ms", Max: "8760h", Doc: "Time without writes after which an object of an erasure-coded pool is encoded. It is at most 5 s while the cluster is nearly full.",
		field: func(c *Config) any { return &c.ECAfter }},
	{Name: "osd_out_after", Group: "Times", Unit: "s", Def: "10m", Min: "1s", Max: "720h", Doc: "Time before a down OSD's data is re-replicated.",
		field: func(c *Config) any { return &c.OutAfter }},
	{Name: "balance_every", Group: "Times", Unit: "s", Def: "30s", Min: "0s", Max: "24h", Doc: "Period of the PG balancer, 0 for never.",
		field: func(c *Config) any { return &c.BalanceEvery }},
	{Name: "mon_election", Group: "Times", Unit: "s", Def: "1s", Min: "100ms", Max: "30s", Doc: "Election timeout of the monitors. Allow at least ten round trips.",
		field: func(c *Config) any { return &c.MonElection }},
	{Name: "mds_recovery_budget", Group: "Times", Unit: "s", Def: "5s", Min: "1s", Max: "10m", Doc: "Longest recovery of a rank without a warm standby. Each second allows 9 MiB of journal and 60 000 caps.",
		field: func(c *Config) any { return &c.RecoveryBudget }},

	{Name: "dirty_expire", Group: "Client", Unit: "s", Def: "1s", Min: "10ms", Max: "1m", Doc: "Longest time a mount buffers a write. Write-back starts at half of it.",
		field: func(c *Config) any { return &c.DirtyExpire }},
	{Name: "dirty_max", Group: "Client", Unit: "bytes", Def: "64MiB", Min: "0B", Max: "64GiB", Doc: "Buffered data per mount, 0 to write through. From half of it on, write-back runs and writers are slowed. Unless it is set, it grows to fill a fast or long link.",
		field: func(c *Config) any { return &c.DirtyMax }},
	{Name: "read_spread", Group: "Client", Unit: "bytes", Def: "64KiB", Min: "0B", Max: "16MiB", Doc: "Smallest read to spread over replicas and shards, 0 for none.",
		field: func(c *Config) any { return &c.ReadSpread }},
	{Name: "caps_wanted_delay", Group: "Client", Unit: "s", Def: "5s", Min: "100ms", Max: "1h", Doc: "Idle time before an open file stops wanting caps. Other clients can then cache it.",
		field: func(c *Config) any { return &c.WantedDelay }},

	{Name: "log_level", Group: "Observing", Def: "info", OneOf: []string{"trace", "debug", "info", "warn", "error"}, Doc: "Log level: trace, debug, info, warn or error.",
		field: func(c *Config) any { return &c.LogLevel }},
	{Name: "admin_socket", Group: "Observing", Doc: "Path of the admin socket. The default is admin.sock in the data directory.",
		field: func(c *Config) any { return &c.AdminSocket }},
	{Name: "metrics_listen", Group: "Observing", Doc: "Address (host:port) for Prometheus metrics. They have no authentication. Empty disables them; port 0 picks a free port.",
		field: func(c *Config) any { return &c.MetricsListen }},
	{Name: "slow_op", Group: "Observing", Unit: "s", Def: "1s", Min: "10ms", Max: "10m", Doc: "Threshold for logging an operation as slow.",
		field: func(c *Config) any { return &c.SlowOp }},

	{Name: "wrong", Group: "Testing", Doc: "Seeded bugs, for scoring test suites. Set by `dev up --wrong`; refused outside a dev cluster.",
		field: func(c *Config) any { return &c.Wrong }},
}

// Default is the configuration of an empty file.
func Default() *Config {
	c := &Config{}
	for i := range Knobs {
		if k := &Knobs[i]; k.Def != "" {
			if err := k.Set(c, k.Def); err != nil {
				panic(err) // a row of the table is wrong; the first test sees it
			}
		}
	}
	return c
}
