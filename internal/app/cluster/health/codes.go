package health

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// codeInfo is one row of docs/reference/health.md.
type codeInfo struct{ Code, Severity, Means, Do string }

// Severities.
const (
	sevWarn  = "warn"
	sevError = "error"
)

// codes lists every code that `capstan health` can show.
var codes = []codeInfo{
	{"WRONG", sevError, "The cluster runs with seeded bugs.", "store nothing of value here; create another test cluster, without --wrong"},
	{"NETWORK", sevWarn, "Probes between servers get no answer, or lose or delay packets. The part at fault is quarantined if the cluster can spare it.", "check its firewall, cable, switch port and MTU; it returns by itself"},
	{"DISK_HUNG", sevWarn, "The disk of an OSD or a monitor completes no write. The OSD is quarantined if the cluster can spare it.", "read the kernel's log on that host, and repair or replace the disk"},
	{"OSD_UNSTEADY", sevWarn, "An OSD has fallen silent again and again, and must now run for a while before it returns.", "check the host's memory, load and network"},
	{"MON_DOWN", sevWarn, "A monitor is unreachable.", "start it: `capstan server` or `capstan mon --name X`"},
	{"OSD_FULL", sevError, "An OSD is full; writes fail. The warning says what deleting files would not free.", "delete files and the snapshots that have them; `capstan osd df` shows which OSD is full"},
	{"OSD_HOST_FULL", sevError, "The file system under an OSD is full; writes wait.", "free space on that host; see `capstan daemon osd.N store`"},
	{"OSD_NEARFULL", sevWarn, "An OSD is nearly full.", "delete files and their snapshots, or add OSDs; see `capstan osd df`"},
	{"OSD_DOWN", sevWarn, "An OSD is down. The warning names its host, its device and why it ended.", "start it, or check its disk if its server cannot; `capstan osd out N` moves its data elsewhere at once"},
	{"OSD_REFUSES_MAP", sevError, "An OSD and the monitors have different histories, because one side has gone back to an older state. Each may have writes that the other lacks, and I/O waits.", "keep all disks; if the OSD has run under a monitor from an image, run `capstan osd readmit N --yes`; if the present monitors have gone back, use `capstan mon restore`"},
	{"OSD_FORGOT_WRITES", sevWarn, "An OSD has started without writes that it had acknowledged. Other replicas replace that data.", "check the disk for a write cache or an old image; with shards, run `capstan pg deep-scrub all`; end the warning with `capstan daemon osd.N clear-bad-reads`"},
	{"OSD_BAD_BLOCKS", sevWarn, "An OSD's disk has returned corrupt data or read errors. Other replicas replace that data.", "check the disk and replace it with `capstan osd drain N`; to keep it, end the warning with `capstan daemon osd.N clear-bad-reads`"},
	{"DISK_REPAIRED", sevWarn, "A start has found a file of a server or an OSD's store damaged, and has restored it or salvaged the rest. The warning names the directory and the cause.", "check that disk; after damage to an OSD run `capstan pg deep-scrub all`; end the warning with `capstan daemon NAME clear-repairs`"},
	{"FRAMES_CORRUPT", sevWarn, "Compressed data failed its check in an OSD, although no disk reported an error. The OSD used other shards or kept the plain data; failing that, the read got EIO.", "test the memory of that server and of those with shards; `capstan pg deep-scrub all` rebuilds bad shards, and a restart of the OSD ends the warning"},
	{"OSD_SLOW", sevWarn, "An OSD's disk takes 50 ms or more, and 8 times as long as the others of its class. Unless load explains that, the OSD may be quarantined.", "check the disk and what else uses it; `capstan osd perf` compares the OSDs, and `capstan osd drain N` retires one"},
	{"REPLICATION_NETWORK", sevWarn, "OSDs cannot use `replication_network`, and replicate over the public network.", "check the host's cable, switch, firewall and MTU; `capstan daemon osd.N network` lists the peers that fail"},
	{"SCRUB_OVERDUE", sevWarn, "PGs have had no deep scrub for 1.75 times `scrub_every`.", "run `capstan pg deep-scrub PG`; if clients keep the disks too busy, raise `scrub_every` or add OSDs"},
	{"PG_LOST", sevError, "The store of a PG's last member is gone, or has lost a part of the PG.", "restore the disk, or find an older copy with `capstan pg copies PG` and use it with `capstan pg revive PG osd.N`"},
	{"PG_OUTDATED", sevError, "A PG has gone on with an older copy while a newer one was away, or its only running copy is on a disk that has forgotten writes. All copies are kept, and I/O may wait.", "keep all disks; compare the copies with `capstan pg copies PG`, and choose one with `capstan pg revive PG osd.N`"},
	{"PG_UNCONFIRMED", sevWarn, "PGs have gone on with only restarted OSDs. If their disks are older, the named OSD has the later writes. Their earlier shards are not freed meanwhile.", "keep the disk of that OSD, and start it; if the disk is dead, `capstan osd rm N --force`"},
	{"PG_CLOSED", sevError, "A PG was given up or revived, and what it lacks is not marked as lost yet; I/O waits.", "give up or revive the other lost PGs, and run `capstan damage repair`"},
	{"DATA_LOST", sevError, "Files or snapshots had data in a PG that was given up, or in lost shards; reads of those ranges fail with EIO.", "`capstan damage ls` lists them; restore or remove them, or run `capstan damage accept`"},
	{"METADATA_DAMAGED", sevError, "A rank cannot read or write an object. Requests that need it fail with EIO, and all else goes on.", "start an OSD that may have a good copy; otherwise run `capstan damage repair`"},
	{"OBJECT_DAMAGED", sevError, "An object has no known good replica; reads fail with EIO.", "`capstan damage ls` lists the files; start an OSD with a good copy or rewrite the file, then `capstan pg deep-scrub PG` or `pg repair`"},
	{"PG_STUCK", sevError, "PGs have no primary or are below `min_size`; I/O waits.", "`capstan pg ls` shows what each waits for"},
	{"PG_DEGRADED", sevWarn, "PGs have too few in-sync replicas.", "recovery starts once the OSDs are up; `capstan pg ls` shows progress"},
	{"SHARDS_LOST", sevError, "Erasure-coded objects have too few shards left; reads of the missing ranges fail with EIO.", "start the OSDs that are down; otherwise rewrite or remove the files, which `capstan damage ls` lists"},
	{"SHARDS_UNAVAILABLE", sevError, "Too many OSDs with shards are down; reads of their ranges wait.", "start the OSDs that are down; after `capstan osd out N` those reads fail instead"},
	{"SHARDS_DEGRADED", sevWarn, "Erasure-coded objects lack some shards, and survive fewer failures.", "start the OSDs that are down; once one is out, its shards are rebuilt on other OSDs"},
	{"SHARDS_UNCHECKED", sevWarn, "Primaries are still counting their shards, or asking restarted OSDs for them.", "wait, and stop no OSD meanwhile; if it lasts, `capstan pg ls` shows the PGs that are not active"},
	{"SHARDS_UNPLACEABLE", sevWarn, "Too few OSDs or failure domains are left for a pool's profile. New data stays replicated.", "add OSDs, or choose a narrower profile with `capstan pool set NAME ec K+M`"},
	{"POOL_SIZE_ONE", sevWarn, "A pool has one replica (an open cluster of one OSD on loopback excepted).", "join more servers, or run `capstan pool set NAME size 3`"},
	{"REPLICAS_SHARE_HOST", sevWarn, "Replicas of a PG share a CRUSH host, or an IP address other than loopback.", "add hosts, or give each OSD its real host with `capstan osd crush move N host=NAME`"},
	{"REPLICAS_SHARE_DOMAIN", sevWarn, "There are several racks or zones, and a pool keeps only hosts apart.", "`capstan pool set NAME failure_domain auto`, which needs a rack for each replica; `failure_domain host` accepts the risk"},
	{"OSD_OUTSIDE_DOMAIN", sevWarn, "A pool spreads over racks or zones, and an OSD in none gets no data.", "`capstan osd crush move N rack=NAME`"},
	{"POOL_FEW_PGS", sevWarn, "The data pool has under 16 PG replicas for each of 32 or more OSDs, so they fill unevenly.", "`capstan mon finalize` after an upgrade, and `capstan pool set data pg_num N`"},
	{"LOOPBACK_ADDRESS", sevWarn, "Some daemons advertise a loopback address, and others do not.", "find the daemon with `capstan status`; set `advertise`, or correct its listen address"},
	{"CLUSTER_OPEN", sevWarn, "A daemon listens beyond loopback, and no key is required.", "secure the cluster, starting with `capstan auth enable`"},
	{"CA_EXPOSED", sevWarn, "A removed server ran a monitor, so its disk holds the CA's private key, which gives full access.", "run `capstan auth replace-ca`"},
	{"CA_REPLACING", sevWarn, "A replacement of the CA has begun, and the old CA is still trusted.", "`capstan auth ca` shows what needs the old CA; `capstan auth replace-ca` finishes"},
	{"NOT_ENCRYPTED", sevWarn, "A server has a secret, and some data or keys of the cluster are stored in plain text.", "restart each server with `--secret-from`, then run `capstan encryption convert`"},
	{"SECRET_UNUSABLE", sevWarn, "A server cannot get the secret of its disks, or a key file is damaged, so its daemons would not start again.", "repair the source of `--secret-from`; `capstan encryption status` shows the secret that each disk needs"},
	{"SECRET_ROTATING", sevWarn, "The disks need different secrets, or not the first one of their source.", "put the new secret first on all servers, and run `capstan encryption rotate`"},
	{"SECRET_EXPOSED", sevWarn, "The secret's file lies on a disk that it protects.", "move it to another disk, a TPM or a key service, and rotate the secret"},
	{"RANK_NONE", sevError, "No MDS has ever joined.", "start a metadata daemon: `capstan server` or `capstan mds`"},
	{"RANK_FAILED", sevError, "A rank has no daemon; its subtrees are unavailable.", "start a metadata daemon: `capstan server` or `capstan mds`"},
	{"RANK_DAMAGED", sevError, "A rank stopped because it cannot read or apply its journal or its tables.", "start an OSD that may have a good copy and run `capstan fs repaired N`; otherwise run `capstan fsck --repair`"},
	{"STANDBYS_TOO_FEW", sevWarn, "The other servers have too few MDS daemons to take over the ranks if one server fails, or one rack or zone if the metadata is spread over those.", "run more with `capstan config set mds_per_server N`, or fewer ranks with `capstan fs set ranks N`"},
	{"RANKS_TOO_FEW", sevWarn, "A rank has been busy for 30 s or short of cache for over five minutes, and no other can relieve it.", "`capstan fs set ranks auto`; if that is set, add a server or raise `mds_per_server`"},
	{"RANK_SURPLUS", sevWarn, "A stopping rank is still exporting its subtrees.", "`capstan why` and the MDS log show what remains; `capstan fs set ranks N` can keep the rank"},
	{"RANK_RECOVERING", sevWarn, "A rank is failing over; requests wait.", "`capstan why` shows what it waits for; `capstan pg ls` if PGs are stuck"},
	{"MIRROR_BEHIND", sevWarn, "A mirror's target has missed three rounds, and is over an hour old.", "read the log of `capstan mirror`; if it has ended for good, run `capstan mirror promote DIR`"},
	{"MIRROR_INCOMPLETE", sevWarn, "The last round of a mirror could not copy everything.", "`capstan mirror SRC DST --status` names what it lacks, and its log says why"},
	{"AUDIT_BEHIND", sevWarn, "A rank cannot store its audit log. Once 8 MiB of records wait, it drops further ones.", "repair the metadata pool, or free space; `capstan audit show` says what was dropped"},
	{"SCHEDULE_FAILING", sevWarn, "A snapshot schedule has failed at its last attempt.", "`capstan snap schedules` gives each cause; a schedule is tried again within five minutes"},
	{"PURGE_FAILING", sevWarn, "A scheduled purge has failed, or has not run or ended for two of its periods.", "correct the cause and start its unit again; if the purge was turned off for good, run `capstan purge --forget NAME`"},
	{"MIGRATE_FAILING", sevWarn, "A scheduled migration has failed, or has not run or ended for two of its periods.", "correct the cause and start its unit again; if the migration was turned off for good, run `capstan migrate --forget NAME`"},
	{"VOLUME_UNUSABLE", sevWarn, "The directory or snapshot of an adopted volume is gone, or another has its path. Pods cannot attach it.", "move the directory back, or run `capstan volume rm NAME`, which deletes no files"},
	{"CLONE_LEFT", sevWarn, "The clone of a volume was interrupted. Its files and its snapshot take space.", "start a CSI controller, which removes it; one that runs does so within an hour, or logs why not"},
	{"BUCKET_UNUSABLE", sevWarn, "The directory of an S3 bucket is gone, or gateways cannot use `/.s3`.", "move the directory back, or run `capstan s3 bucket rm NAME`, which deletes no files"},
	{"RECORDS_UNTRUSTED", sevWarn, "`/.csi`, `/.purges` or a `/volumes` with volumes does not belong to root, or one of the first two is open to others. Capstan refuses to use it.", "if a user made it, move it away; if you changed its owner or mode, change that back"},
	{"UPLOADS_LEFT", sevWarn, "S3 multipart uploads are over eight days old, and no gateway has removed them.", "run `capstan s3 serve` with a key that may write; its log says why an upload stays"},
	{"BLOCKED", sevError, "An operation of a rank, an OSD or a mount on this host is unfinished after 10 s, or a rank has no lease. The subject is the end of the chain of waits.", "`capstan why` shows the whole chain"},
	{"DAEMON_SILENT", sevWarn, "A daemon that the monitors list as running cannot be reached from this host, or does not answer within 3 s.", "check its host, its network and its log"},
	{"MONS_SHARE_DOMAIN", sevWarn, "The metadata would survive the loss of a rack or zone, but half of the monitors are in one.", "spread an odd number of monitors with `capstan mon add SERVER` and `capstan mon rm NAME`"},
	{"MON_DAMAGED", sevWarn, "A monitor has found its store damaged, and has recovered.", "check its disk; `capstan daemon mon.X clear-bad-reads` deletes the damaged files and ends the warning"},
	{"MON_DISK", sevWarn, "The file system of a monitor's state directory has less than 10% and less than 1 GiB free.", "free space there; a monitor that cannot write cannot serve"},
	{"RANK_THROTTLED", sevWarn, "A rank holds requests back to stay within its memory: the OSDs do not keep up with its writes, or its cache is full.", "`capstan why` shows what the requests wait for; check the OSDs, or raise mds_cache_memory"},
	{"SLOW_OPS", sevWarn, "Operations exceeded `slow_op` in the last minute (a process's first 5 s excepted). `BLOCKED` replaces it for the daemons and mounts in its chains.", "`capstan daemon NAME slow` shows the slow stage"},
	{"WAITING", sevWarn, "A request has waited at a rank for over 5 s, and not for a file lock.", "`capstan why` shows the cause"},
	{"CLOCK_SKEW", sevWarn, "The clock of a daemon or mount differs from the monitors' by over 2 s. Files get wrong times, which misleads `make`, backups and `purge`.", "synchronize the host's clock, for example with chrony"},
	{"WATCH_SUSPENDED", sevWarn, "A mount on this host has the option `inotify`, but some watches miss the changes of other hosts. It retries them every 10 s, and then reports what they have missed.", "the mount's log names each path and the cause; restart a watcher whose directory has left the key's path, watch fewer directories, or undo a remount with `ro`"},
	{"CLIENT_SILENT", sevWarn, "A client's session is stale or being evicted.", "find it with `capstan sessions`, then resume or stop it"},
	{"CLIENT_BLOCKED", sevWarn, "Others wait for a client that gets no answer from an OSD. It is evicted after 30 more revoke deadlines.", "check the network between the two, or stop that OSD"},
	{"UPGRADE_PENDING", sevWarn, "All daemons are upgraded, and the upgrade is not finalized.", "`capstan mon finalize`, once you are sure that you will not go back"},
	{"SERVER_HELD", sevWarn, "A server is on hold: if it is down, no other server gets its replicas.", "wait for the hold to expire, or end it with `capstan server release NAME`"},
	{"SERVER_RETIRING", sevWarn, "A server's retirement has begun and is not finished.", "finish it with `capstan server retire NAME`, or add `--cancel`"},
	{"MDS_STOPPED", sevWarn, "An administrator has stopped a server's MDS.", "`capstan server start-mds NAME`"},
}

// Severities yields every code with its severity.
func Severities(yield func(code, severity string) bool) {
	for _, c := range codes {
		if !yield(c.Code, c.Severity) {
			return
		}
	}
}

// warn builds a warning. An empty do selects the code's default advice.
func warn(code, subject, do, format string, a ...any) Warning {
	i := slices.IndexFunc(codes, func(h codeInfo) bool { return h.Code == code })
	if do == "" {
		do = codes[i].Do
	}
	return Warning{Code: code, Severity: codes[i].Severity, Subject: subject, What: fmt.Sprintf(format, a...), Do: do}
}

// WriteDocs writes docs/reference/health.md.
func WriteDocs(w io.Writer) error {
	var b strings.Builder
	b.WriteString("# Health codes\n\n" +
		"<!-- Generated by make docs from internal/app/cluster/health/codes.go. -->\n\n" +
		"`capstan health` asks all daemons and this host's mounts. It exits with 0 if healthy,\n" +
		"1 on warnings, 2 on errors and 3 if no monitor answers, as monitoring plugins expect. Service\n" +
		"continues under a warning. An error means that I/O is blocked or data is at risk.\n" +
		"Causes are listed before their effects.\n\n" +
		"`--json` prints `{status: ok|warn|error, warnings: [{code, severity, subject, what, do}]}`.\n" +
		"With a client key, daemons are not asked, and a `note` says so.\n" +
		"Up to 500 each of adopted volumes, S3 buckets and uploads are checked too, unless there is an error\n" +
		"or clients are waiting, which a `note` then says. The leading monitor checks those every five minutes.\n" +
		"`damaged` lists the first objects without a good replica as `{pg, object, path, note}`;\n" +
		"[`capstan damage ls`](../guides/repair.md#list-the-damage) lists all damage. The metric `capstan_mon_health` counts each code.\n" +
		"Codes keep their meaning; releases may add new ones.\n\n" +
		"| code | severity | meaning | action |\n" +
		"|---|---|---|---|\n")
	for _, c := range codes {
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", c.Code, c.Severity, c.Means, c.Do)
	}
	_, err := io.WriteString(w, b.String())
	return err
}
