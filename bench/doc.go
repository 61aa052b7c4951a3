// Command bench runs the measurements of docs/performance.md. Each has a sub-command:
//
//	go run ./bench NAME [flags]
//
// A new measurement of a mount is a workload in internal/fsbench/workloads.go, which compare runs on every
// peer. Package rig starts clusters and mounts, and removes them however the run ends.
//
// # The published figures
//
// `make figures` runs `bench compare`, `bench ranks` and `make fault-times`. It replaces the text between
// `<!-- figures: NAME -->` and `<!-- end -->` in the manual's pages, so do not edit that text.
//
//	make figures                  # as root, on an idle machine
//	make figures FLAGS=-tiny      # try it; the pages are written under /var/tmp/capstan-figures
//	make figures FLAGS=-again     # write the pages from the last run's results, without measuring
//
// A peer that is not installed is left out, and the page says so. If Capstan returns an error or a
// stale result, the command fails and changes no page. To publish another workload or fault, add it
// to `bench/internal/figures/results.go`.
//
// # Conditions of compare
//
//   - a network's delay: `-rtt 1ms`. The mounts run in a second namespace, behind a relay whose CPU
//     time counts too.
//   - slow disks: `-mbs 10`, `-seek 4ms`. Capstan and Ceph get eight emulated disks. Cold workloads
//     also drop the servers' caches.
//   - other pools: the peers `capstan-ec`, `capstan-zstd`, `capstan-ec-zstd`, `ceph-ec`,
//     `ceph-zstd`. Beside a 4+2 pool, every Capstan and Ceph has eight OSDs.
//   - encryption at rest: the peer `capstan-encrypted`. Every Capstan runs on a new loop device,
//     and cold workloads drop its cache. CPU time includes all kernel threads.
//   - data at rest: `-only 'stored-*'`. Writes ignore the time limit, wait until the pool has
//     encoded or compressed the data, and report its space.
//   - whole programs: `-only 'run-*'`. A rate is runs a second. The peers `capstan-pod` and
//     `capstan-squash` have the mounts that pods and cluster nodes usually get.
//   - a training job: `-only 'dataset-*'`. The Python package, 32 threads or one thread read `-n`
//     files of 4 KiB, or an eighth as many of 110 KB. CPU time is that of Python and its mount.
//
// # Simulations
//
// Some benchmarks run the real cores against a model. Read their results with its limits in mind.
//
//   - `go run ./bench ranksim`: Ranks run in virtual time with measured step costs. A message adds
//     15 µs of CPU time, about what `bench clients` shows for real sessions. The network and the
//     store have fixed latencies, so only ratios matter.
//   - `go run ./bench compare -mbs 25`: Eight real OSDs have disks in memory, which serve one
//     request at a time at 25 MB/s. A p99 rests on a few slow writes, and varies at least twofold.
//     On faster disks, the cores are the limit.
//   - `make scale-disks`: OSD cores run in virtual time. A hard disk takes 8 ms a seek and 200
//     MB/s; an NVMe disk serves 8 requests at once and 3.2 GB/s. It omits CPU time and the I/O of
//     the OSDs' databases. Times to restore redundancy are extrapolated from small PGs.
//   - `make scale-monitors`: The monitor core has real maps. Modelled OSDs each fill one PG at a
//     time at 1 GB/s. There is no network and no Raft. Times are the longest CPU time of one call.
//
// # Measurements in other places
//
// `make help ALL=1` lists the targets that measure. These commands print further figures:
//
//   - `make integration V=1 RUN=SecondEpoch`: what a second pass over a dataset still asks of the
//     servers with `cache_dir`.
//   - `make real V=1 RUN=TakeoverKeeps`: the pause while a mount's process is replaced.
//   - `make real V=1 RUN=RestartAfterKill`: the pause after its crash, which includes a second for
//     the kernel's cached names to expire.
//   - `go test -run - -bench LargeDirectory -benchtime 1x ./mds`: cold lookups and journal bytes in
//     a large directory, whole and fragmented.
//   - `go test -run - -bench ColdStart ./osd/server/store`: the time from an OSD's start to its
//     first durable write.
//   - `go test -run - -bench Check/files=1000000 ./fsck/walk`: the memory, temporary space and CPU
//     time of fsck.
package main
