package main

import (
	"slices"
	"strings"
	"testing"
)

func wantJobs(t *testing.T, when string, jobs []job, want string) {
	t.Helper()
	var names []string
	for _, j := range jobs {
		names = append(names, j.name)
	}
	if got := strings.Join(names, " "); got != want {
		t.Errorf("%s: got %q, want %q", when, got, want)
	}
}

func TestOrderOfJobs(t *testing.T) {
	jobs := slices.Concat(target.jobs("faults", "churn"), mount.jobs("TestA", "TestB", "TestSyncIsDurable", "TestC"))
	q := newQueue(jobs, newCapacity(0, 2))

	wantJobs(t, "at first", q.start(false), "TestSyncIsDurable")
	wantJobs(t, "beside a job that runs alone", q.start(true), "")
	q.finish(job{mount, "TestSyncIsDurable"})
	wantJobs(t, "one wide job at a time", q.start(false), "faults TestA")
	wantJobs(t, "with time to spare", q.start(true), "TestB")
	q.finish(job{target, "faults"})
	wantJobs(t, "while a wide job waits for room", q.start(false), "")
	q.finish(job{mount, "TestA"})
	wantJobs(t, "when it has room", q.start(false), "churn")
	q.finish(job{target, "churn"})
	wantJobs(t, "at last", q.start(false), "TestC")
}

func TestRepeatedJobsFinishOneByOne(t *testing.T) {
	q := newQueue(mount.jobs("TestA", "TestA"), newCapacity(2, 2))
	q.finish(q.start(false)[0])
	if q.done() {
		t.Error("the second run is forgotten")
	}
}
