// Command s3bench measures the gateway beside versitygw's own backend on a mount of the same cluster,
// and beside MinIO on the same disk. `make s3-bench` runs it.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"text/tabwriter"

	"github.com/capstan-fs/capstan/s3/internal/rig"
)

type options struct {
	program, minio, dir string
	mebibytes           int
	keys, small, jobs   int
	only                *regexp.Regexp
}

func main() {
	var o options
	flag.StringVar(&o.program, "capstan", "bin/capstan", "the program, with capstan-s3 beside it")
	flag.StringVar(&o.minio, "minio", "", "MinIO's program; without it MinIO is left out")
	flag.IntVar(&o.mebibytes, "mib", 1024, "size of the large object, a multiple of 8")
	flag.IntVar(&o.keys, "keys", 200_000, "files in the listed directory")
	flag.IntVar(&o.small, "small", 3000, "objects of 4 KiB")
	flag.IntVar(&o.jobs, "jobs", 8, "requests in flight")
	only := flag.String("only", "", "regular expression for the workloads: small, multipart, get, list")
	posix := flag.String("serve-posix", "", "internal: serve this directory with versitygw's backend")
	flag.Parse()
	var err error
	if *posix != "" {
		err = servePosix(*posix, flag.Arg(0))
	} else if o.only, err = regexp.Compile(*only); err == nil {
		err = run(o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "s3bench:", err)
		os.Exit(1)
	}
}

func run(o options) (err error) {
	if o.mebibytes < 8 || o.mebibytes%8 != 0 || min(o.keys, o.small, o.jobs) < 1 {
		return errors.New("-mib must be a multiple of 8, and all counts must be positive")
	}
	if o.dir, err = os.MkdirTemp("", "s3bench"); err != nil {
		return err
	}
	// One copy of the data, as MinIO has on one disk.
	cluster, err := rig.Start(o.program, o.dir, "--osds", "1", "--pool-size", "1", "--osd-size", fmt.Sprint(1024+6*o.mebibytes, "MiB"))
	defer func() {
		stopped := cluster.Stop()
		if stopped == nil {
			stopped = os.RemoveAll(o.dir)
		}
		err = errors.Join(err, stopped)
	}()
	if err != nil {
		return err
	}
	if err := prepare(o, cluster); err != nil {
		return err
	}
	peers := []peer{{"capstan", startCapstan, true}, {"versitygw", startVersitygw, true}}
	if o.minio != "" {
		peers = append(peers, peer{"minio", startMinIO, false})
	}
	results := map[string]figures{}
	for _, p := range peers {
		if results[p.name], err = measure(o, cluster, p); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		fmt.Fprintln(os.Stderr, p.name, results[p.name]) // a peer may take many minutes
	}
	if o.only.MatchString("get") {
		if results["mount"], err = readThroughMount(cluster); err != nil {
			return err
		}
		peers = append(peers, peer{name: "mount"})
	}
	return report(peers, results)
}

// prepare writes the files that both gateways read, through a mount that then ends.
func prepare(o options, cluster *rig.Cluster) error {
	point, err := cluster.Mount()
	if err != nil {
		return err
	}
	dir := filepath.Join(point, bucket)
	err = os.MkdirAll(filepath.Join(dir, listedDir), 0o755)
	for i := 0; err == nil && i < o.keys && o.only.MatchString("list"); i++ {
		err = os.WriteFile(filepath.Join(dir, listedKey(i)), nil, 0o644)
	}
	if err == nil && o.only.MatchString("get") {
		err = writeLarge(filepath.Join(dir, largeKey), o.mebibytes)
	}
	if err == nil {
		_, err = cluster.Capstan("s3", "bucket", "add", bucket, "/"+bucket)
	}
	return errors.Join(err, cluster.Unmount(point))
}

func report(peers []peer, results map[string]figures) error {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	lines := []string{""}
	for _, p := range peers {
		lines[0] += "\t" + p.name
	}
	for _, row := range rows {
		line := row
		for _, p := range peers {
			if value, measured := results[p.name][row]; measured {
				line += fmt.Sprintf("\t%.4g", value)
			} else {
				line += "\t-"
			}
		}
		lines = append(lines, line)
	}
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return errors.Join(err, w.Flush())
}
