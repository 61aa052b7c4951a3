package latency

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// trial is a new directory, as the two mounts see it.
type trial struct {
	*input
	a, b string
}

type row struct {
	name     string
	prepare  func(trial) // before the mounts are replaced
	warmUp   func(trial) // after that, but not timed
	run      func(trial) sample
	readOnly bool // one preparation serves all delays
	stream   bool
}

// copyRow runs the working tree's `capstan copy`, on every peer.
const copyRow = "copy-in"

var rows = []row{
	{name: "untar", run: onTree(untarScript)},
	{name: "rsync-in", run: onTree(`rsync -a "$local/tree/" "$a/tree/"`)},
	// Unlike the two above, it also waits until its files are durable.
	{name: copyRow, run: onTree(`"$local/capstan" copy "$local/tree" "$a/tree"`)},
	{name: "du-cold", prepare: untar, run: onTree(`du -s "$b/tree"`), readOnly: true},
	// Through a pipe, because tar reads no data for /dev/null.
	{name: "tar-cold", prepare: untar, run: onTree(`tar -C "$b" -c tree | wc -c`), readOnly: true},
	{name: "chown-cold", prepare: untar, run: onTree(`chown -R 1000:1000 "$b/tree"`)},
	{name: "link-cold", prepare: untar, run: onTree(`cp -al "$b/tree" "$b/links"`)},
	{name: "rm-cold", prepare: untar, run: onTree(`rm -r "$b/tree"`)},
	{name: "dataset-write", run: writeDataset},
	{name: "dataset-cold", prepare: untimed(writeDataset), run: readDataset, readOnly: true},
	{name: "dataset-again", prepare: untimed(writeDataset), warmUp: untimed(readDataset), run: readDataset, readOnly: true},
	{name: "lsl-written", run: listWritten},
	{name: "shared-create", run: createFromTwoHosts},
	{name: "stream-write", run: writeStreams(1), stream: true},
	{name: "stream-read", prepare: untimed(writeStreams(1)), run: readStreams(1), readOnly: true, stream: true},
	{name: "stream32-write", run: writeStreams(32), stream: true},
	{name: "stream32-read", prepare: untimed(writeStreams(32)), run: readStreams(32), readOnly: true, stream: true},
}

func (r row) delays(rtt time.Duration) []time.Duration {
	if r.stream || rtt == slopeRTT {
		return []time.Duration{0, rtt}
	}
	return []time.Duration{0, rtt, slopeRTT}
}

func untimed(run func(trial) sample) func(trial) { return func(t trial) { run(t) } }

const untarScript = `tar -C "$a" -xf "$local/tree.tar"`

var untar = untimed(onTree(untarScript))

// onTree runs a script that handles each file of the tree once.
func onTree(script string) func(trial) sample {
	return func(t trial) sample {
		rig.Run("env", "a="+t.a, "b="+t.b, "local="+t.dir, "bash", "-o", "pipefail", "-c", script)
		return sample{Items: t.files}
	}
}

func writeDataset(t trial) sample {
	for class := range datasetClasses {
		mkdirAll(fmt.Sprint(t.a, "/c", class))
	}
	for i := range t.shuffled {
		put(datasetFile(t.a, i), t.noise[:datasetFileBytes])
	}
	return sample{Items: len(t.shuffled)}
}

func readDataset(t trial) sample {
	buffer := make([]byte, mib)
	for _, i := range t.shuffled {
		get(datasetFile(t.b, i), buffer, datasetFileBytes)
	}
	return sample{Items: len(t.shuffled)}
}

// createFromTwoHosts counts the files of one host, since both work at the same time.
func createFromTwoHosts(t trial) sample {
	files := max(1, t.files/6)
	var wg sync.WaitGroup
	for host, dir := range []string{t.a, t.b} {
		wg.Go(func() {
			for i := range files {
				put(fmt.Sprint(dir, "/", host, "-", i), nil)
			}
		})
	}
	wg.Wait()
	return sample{Items: files}
}

// listWritten runs `ls -l` on files that the other host has open, and writes to ten times a second.
func listWritten(t trial) sample {
	const files, rounds = 200, 3
	var logs []*os.File
	for i := range files {
		logs = append(logs, create(fmt.Sprint(t.a, "/", i)))
	}
	var stop atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for ; !stop.Load(); time.Sleep(100 * time.Millisecond) {
			for _, f := range logs {
				rig.Get(f.Write(t.noise[:80]))
			}
		}
	})
	result := sample{Items: files * rounds}
	for range rounds {
		time.Sleep(time.Second)
		began := time.Now()
		rig.Run("ls", "-l", t.b)
		result.Took += time.Since(began)
	}
	stop.Store(true)
	writer.Wait()
	for _, f := range logs {
		rig.Must(f.Close())
	}
	return result
}

func writeStreams(n int) func(trial) sample {
	return streams(n, func(t trial, name string, blocks int) (calls []time.Duration) {
		f := create(t.a + name)
		for range blocks {
			began := time.Now()
			rig.Get(f.Write(t.noise))
			calls = append(calls, time.Since(began))
		}
		rig.Must(f.Sync())
		rig.Must(f.Close())
		return calls
	})
}

func readStreams(n int) func(trial) sample {
	return streams(n, func(t trial, name string, blocks int) []time.Duration {
		return get(t.b+name, make([]byte, mib), blocks*mib)
	})
}

// streams divides the data among n concurrent streams, which return the times of their calls.
func streams(n int, stream func(t trial, name string, blocks int) []time.Duration) func(trial) sample {
	return func(t trial) sample {
		blocks, calls := max(1, t.streamMiB/n), make([][]time.Duration, n)
		var wg sync.WaitGroup
		for i := range calls {
			wg.Go(func() { calls[i] = stream(t, fmt.Sprint("/stream", i), blocks) })
		}
		wg.Wait()
		all := slices.Concat(calls...)
		slices.Sort(all)
		return sample{Items: n * blocks, P99: all[(len(all)-1)*99/100]}
	}
}
