// Package jobs tells which Slurm job, PBS job or Kubernetes pod a thread belongs to. It goes by the thread's
// cgroups, which a program cannot choose, unlike its environment.
package jobs

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"
)

const (
	maxCached = 8192 // threads; then all are dropped
	// cacheFor is short enough to ignore the reuse of a thread's id. Its start time would tell, but reading
	// /proc/PID/stat waits for an exec, which may be waiting for the mount.
	cacheFor = 2 * time.Second
)

// kinds has the cgroups of each kind of job. The pattern's groups together are the id.
var kinds = []struct {
	name    string
	pattern *regexp.Regexp
}{
	// Slurm names a job by its number, or from version 26.05 on by a unique id.
	{"slurm", regexp.MustCompile(`/(?:slurm[^/]*/uid_\d+|[^/]*slurmstepd[^/]*\.scope)/(?:job_(\d{1,20})|(s[0-9A-Z]{13}))(?:/|$)`)},
	// The number may be followed by an array's index, and by the server's name, which is left out.
	{"pbs", regexp.MustCompile(`/pbs(?:_jobs|pro)\.service/job(?:id|s)/(\d{1,20})(\[\d{1,20}\])?(?:[./]|$)`)},
	// Seen from a container's cgroup namespace, the path of another pod begins with "/..".
	{"pod", regexp.MustCompile(`(?:kubepods|^/\.\.).*?[/-]pod([0-9a-f]{8}[0-9a-f_-]{24,28})(?:\.slice)?(?:/|$)`)},
}

// Parse returns "slurm:ID", "pbs:ID" or "pod:UID" for the content of /proc/PID/cgroup, or else "".
func Parse(cgroups string) string {
	for line := range strings.Lines(cgroups) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		path, _, _ := strings.Cut(fields[len(fields)-1], "/user@") // users name the cgroups of their own systemd
		if job := outermost(path); job != "" {
			return job
		}
	}
	return ""
}

// outermost ignores a job inside another, which may be allowed to make cgroups of its own.
func outermost(path string) (job string) {
	for _, kind := range kinds {
		if match := kind.pattern.FindStringSubmatchIndex(path); match != nil {
			id := string(kind.pattern.ExpandString(nil, "$1$2", path, match))
			job = kind.name + ":" + strings.ReplaceAll(id, "_", "-")
			path = path[:match[1]]
		}
	}
	return job
}

// Matches reports whether a job is the one that somebody has typed, with or without its kind.
func Matches(job, typed string) bool {
	kind, id, _ := strings.Cut(job, ":")
	if kind == "pbs" {
		typed, _, _ = strings.Cut(typed, ".") // qstat adds the server
	}
	return job == typed || id == typed
}

// Cache remembers the jobs of threads. The zero value is empty, and it is safe for concurrent use.
type Cache struct {
	mu    sync.Mutex
	jobs  map[uint32]string
	since time.Time
}

// Of returns "" for a thread that is in no job, or cannot be seen.
func (c *Cache) Of(thread uint32) string {
	job, known := c.get(thread)
	if known || thread == 0 {
		return job
	}
	if cgroups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", thread)); err == nil {
		job = Parse(string(cgroups))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.jobs[thread] = job
	return job
}

func (c *Cache) get(thread uint32) (job string, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.jobs) >= maxCached || time.Since(c.since) > cacheFor {
		c.jobs, c.since = map[uint32]string{}, time.Now()
	}
	job, known = c.jobs[thread]
	return job, known
}
