// Package faults injects faults into a cluster of real processes with default timeouts: three servers
// and two clients, each in a network namespace of its own.
//
//	test ── signals, nftables, disks ──▶ servers and mounts
//	     ── system calls ──▶ agents ──▶ mounts
//
// `make faults` runs TestFaults, `make fault-damage` TestDamage, `make fault-times` TestFaultTimes and
// `make fault-load` TestLoad.
// Package site has the cluster and the kinds of fault, and package absence those of a lone writer.
// Start at faults_test.go, then checkers_test.go.
//
// # Cycles
//
// `make faults` sets up three servers and two clients in network namespaces, each server with two OSDs.
// Each OSD, and each server's state, is on an ext4 image of its own.
// A cycle injects one fault, repairs it and waits until the applications go on.
// The faults are kills, pauses, nftables partitions (also one-way), full disks, and power loss on
// one or all servers. Power loss drops ext4's dirty pages, and drops and tears the sectors that the
// disks have not flushed (package weakdisk). A blackout also garbles, zeroes or makes unreadable one
// sector that a file of one server uses, and then does what health asks for. Odd seeds use two ranks.
//
// `POOL` lists the kinds of data pool, here and in `make fault-damage`, or is `all`:
//
//   - `replicas`, `2+1` and `4+2`.
//   - `other-class`: 2+1, with the shards on OSDs that have no replicas.
//   - `compressed` and `compressed-2+1`.
//
// The pools with shards encode whatever rests, and get files of text, random bytes and holes. Without `POOL`,
// the seeds use replicas, and a further cluster for each other kind runs `CODED_CYCLES` or
// `COMPRESSED_CYCLES` faults, three by default.
//
// The seed also chooses one kind of mount for all hosts, unless `MOUNT` names the kind:
//
//   - `plain`: the key is unrestricted. A crash of the process ends the mount, and the test mounts again.
//   - `pod`: a volume, with the options of the CSI driver, which include `restart`.
//   - `squashed`: the key squashes root, and the mount has `restart`.
//
// For example:
//
//	make faults                                  # each kind of fault once
//	make faults CYCLES=200 JOBS=3                # shared among three clusters
//	make faults MOUNT=pod CYCLES=100 RUN=seed
//	make faults POOL='4+2 compressed' CYCLES=10 RUN=seed
//	make faults SEED=7 FAULTS=power LOGS=/tmp/logs
//	make faults FAULTS=away-alone LASTS=17 RUN=seed   # for 17 s, and without the further clusters
//
// Faults end on either side of each timeout: 3 s for leases and the reconnect window, 10 s for a
// revoke, 15 s for a session's validity and 20 s for a silent connection. The kind `pair` adds a
// server's fault to a client's. The timeouts are the defaults, but `mds_recovery_budget` is 1 s, so
// that journals roll soon.
//
// One more cluster is converted to encryption and rotates its secret, with power losses during
// both. It then suffers `ENCRYPTED_CYCLES` of the other faults, three by default. Its two clients
// always have unrestricted keys and `restart`.
//
// Applications on both clients check that synced files stay whole, that flock and fcntl locks
// exclude, and that overwrites and renames are linearizable. They also take snapshots of writes
// that depend on each other, and read them again after later faults. A system call may fail only on
// a client that is the victim, or with ENOSPC while a disk is full. The run ends with new mounts
// that read everything, health ok and a clean fsck. A seed repeats the faults, but not their timing
// within the applications. Those slow down once a fault has lasted 3 s, until its repair.
//
// A further cluster keeps each kind of fault until `capstan why` names its victim. A new kind needs
// a pattern in `diagnoses`, in `integration/faults/why_test.go`.
//
// Another one aims its faults at snapshots: it kills a rank just after one, and pauses a writer
// during one. `make fault-bugs` repeats that with a seeded bug for each snapshot rule, and expects
// it to fail.
//
// # Damage
//
// `make fault-damage` tries each stored structure of one server with each fault of a disk, during a power
// cut of all servers. structures_test.go has the tables. One cluster has a directory and a raw disk on
// each server, and another is encrypted. Trials of different daemons and files share a power cut.
//
// After each, all synced files must be right before anybody helps. The commands that health gives must
// then make the cluster healthy, and health must have named the disk and the cause. That is not demanded
// of lost writes and of damage to what a daemon may no longer need.
//
// Four further faults aim at shards as much as at replicas. After each, the campaign follows health's advice
// to the letter (site.FollowAdvice), and compares the files. After the first three it does so without another
// server, and a deep scrub must then find nothing, since health has said ok.
//
//   - `older-image`: all disks of the server return as they were before the last writes.
//   - `late-osds`: the same, and one OSD of each other server starts only after the rest has run for a while.
//   - `bad-drain`: two servers are drained onto spare disks, which spoil what they store for 25 s.
//   - `full-migration`: `capstan migrate` gets more than its target can take. It must fail, and leave room for users.
//
// Without `POOL`, replicas get all of this. The other kinds get these four, and the damage to shards and to
// pages of the database.
//
//	make fault-damage POOL=replicas RUN=plain FAULTS='raw/.*/unreadable|older-image'
//	make fault-damage POOL=all RUN='plain|drain|migration' FAULTS='older-image|late-osds|bad-drain|full-migration'
//
// # Returning servers
//
// TestReturns, which `make faults` also runs, takes an image of each server whenever one has joined. Each
// image then returns while the others run, and again after a power cut from which the others boot late.
// Each server also boots early with its own disks. A host that has seen all three servers must never be
// served by fewer. The test then follows health's advice, reads all files through a new mount, and scrubs.
// `POOL` may name the kinds that need one OSD on each server.
//
//	make faults FAULTS='return-node1-image1'
//
// # Sick servers
//
// The kinds `sick-…` leave a server half broken: closed ports, one port, a cut pair, no large packets, a
// lossy or slow link, a hung or slow disk, and a hung or full state directory. Each lasts until every
// application has gone on beside it and the first line of health has named the server. No OSD of another
// server may be marked down meanwhile.
//
// # Strains
//
// These kinds break nothing, so no OSD may be marked down during them.
//
//   - `full-port`: a server catches up behind a port of 40 Mbit/s with a short queue, while a client streams.
//     The servers use cubic or BBR.
//   - `long-queue`: the same with a queue of one second. A probe may then go unanswered for 3 s, and only
//     that may cause a quarantine.
//   - `wrong-clock`: a server's clock is off by hours or days. Commands on other hosts must work, new files
//     must get the true time, and a purge on that server must spare them. It needs amd64 (package wrongclock).
//
// # Absent writers
//
// The applications above share all their files, so they soon have a silent client evicted. These
// kinds use a third host, whose files nobody else needs. It syncs some files, and the test pushes
// them out of the journal. When the fault begins, the host holds locks and buffers, and appends to,
// creates and replaces files.
//
//   - `away-alone`: the host is cut off.
//   - `away-failover`: the host is cut off or paused, and misses one or two failovers.
//   - `away-visited`: the host is cut off from all servers or from one, while another host reads, changes or
//     snapshots some of its files.
//   - `away-crash`: the host crashes with every MDS, so that no warm cache is left.
//   - `session-expiry`: the host is cut off for about 300 s. It ends every fifth seed that has 30 cycles or
//     more.
//
// Package `internal/testkit/witness` then checks these rules, here, in `make churn` and in
// `sim/livesim`:
//
//   - What was synced is there for the first read, stat, snapshot and append. Each has its own
//     directory, because any use may make the rank recover a size.
//   - A file that was closed and synced keeps its mtime.
//   - A mount that survives loses no lock, and no data of a file that nobody else has changed.
//   - Each other file that it has closed is whole, or `capstan lost` and the events name it.
//   - A snapshot has what was closed before it, or it fails, or the loss is named.
//
// # Requeued programs
//
// In these kinds, which are in package requeue, the third host is cut off or paused until a replacement of
// its program has run on another host. Half of them add a failover. The first program goes on writing
// after the return. If it had a lock, it must work again once it has closed that file, and an fsync has
// reported each loss.
//
//   - `requeue-sqlite`: sqlite3 with any kind of journal, at any point of a transaction. The database
//     stays sound, and has every confirmed transaction.
//   - `requeue-job`: a shell script under flock, whose children write results and checkpoints. The
//     directory stays as the replacement has left it.
//   - `requeue-mover`: a program without a lock copies synced files and deletes the originals. A copy of
//     each is left.
//
// # Logged programs
//
// In these kinds, which are in package logged, programs of several users on the third host log each call
// and its result. On a volume, they have PID namespaces of their own.
//
//   - `logged-crash`: the mount process is killed while four programs write, rename, truncate, copy and delete.
//     They sync by fsync of files and directories, by `capstan sync` or by `sync -f`. Before they do, their
//     files may be read, another host may use their directories, and the mount may be taken over. With
//     `restart`, nothing may be lost.
//   - `logged-crash-rank`: the same, and the rank is killed too.
//   - `logged-migrate`: the host is cut off while it reads files by read, O_DIRECT and a mapping, and
//     `capstan migrate` moves them to another pool.
//   - `logged-lock`: the host is cut off while jobs compress, move or copy and truncate synced files under
//     flock. Another host takes the locks.
//   - `logged-handoff`: the host is cut off while one process copies synced files, and another user, session
//     or worker destroys the originals. Another host removes the target directories.
//
// Package `integration/internal/logged/model` then compares the logs with what another host reads:
//
//   - Whatever a sync has vouched for is there. An fsync may succeed once a call has reported the loss, but a
//     sync of the mount may not.
//   - Every other loss is in `capstan lost`, or in the events if the mount has no successor. If its
//     rank has died with such a mount, the events need name only the files whose writes are lost.
//   - Every read returns bytes that somebody wrote there.
//   - A synced file is never destroyed without its copy.
//
// # Pauses
//
// docs/performance.md has the method of `make fault-times`. These are its rows, with their targets:
//
//   - 1: kill -9 of the active MDS (1.5 s).
//   - 1m: the same with a million cached inodes and 2000 caps (1.5 s).
//   - 1c: the same after one client has created the million files, and keeps many caps (1.5 s).
//   - 2a, 2b, 2c: the active MDS, an OSD, or the server with rank 0 falls silent (5 s).
//   - 3: the server with the monitor leader and rank 0 falls silent (6 s).
//   - 4a, 4b: an OSD or a server restarts after SIGTERM (0.3 s).
//   - 5: all daemons are killed and restarted (no error).
//   - 6: kill -9 of a mount that holds caps and locks (2 s).
//   - 7: a client is cut off while a peer wants its file (other files are kept).
//   - 8: a client's network returns (2 s).
//   - 9, followed by the name of a sickness: a server is half broken (15 s). Its log also has the time
//     until health names it, the rate beside it, and the time of its return.
//
// Rows 6 and 7 time the other client, and row 8 counts from the end of a partition of 10 to 20 s.
//
// Rows 1m and 1c take too long for `make figures`. Run them with `make fault-times ROWS="1c 1m"`;
// they use `mds_cache_memory = "4GiB"`. Row 1c missed its target when it was last run. Clients must
// declare every cap again, and a successor must read the inodes that it has not seen change. Most
// of that work is on one thread of the rank. The recovery budget limits the number of caps.
//
// `make fault-load` tests the default timeouts for ten minutes at a load average of 20, beside a
// stream of writes. It fails on a failover, an eviction or a change of any PG.
package faults
