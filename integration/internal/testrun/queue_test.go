package main

import (
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/testplan"
)

func parse(t *testing.T, text string) testplan.Table {
	t.Helper()
	table, err := testplan.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

func wantRows(t *testing.T, when string, rows testplan.Table, want string) {
	t.Helper()
	var names []string
	for _, r := range rows {
		names = append(names, r.Name)
	}
	if got := strings.Join(names, " "); got != want {
		t.Errorf("%s: got %q, want %q", when, got, want)
	}
}

func TestOrderOfRows(t *testing.T) {
	q := newQueue(testplan.Plan{
		Required: parse(t, `
			always  5 1 mount TestShort
			always 50 1 mount TestLong
			always 20 1 mount TestMiddle
			always 30 1 make  faults
			always 25 1 make  churn
			always  9 1 mount TestSyncIsDurable`),
		Optional: parse(t, "rotate 99 1 real TestOptional"),
	}, newCapacity(0, 2))
	finish := func(suite testplan.Suite, name string) { q.finish(testplan.Key{Suite: suite, Name: name}) }

	wantRows(t, "at first", q.start(false), "TestSyncIsDurable")
	wantRows(t, "beside a row that runs alone", q.start(true), "")
	finish(testplan.Mount, "TestSyncIsDurable")
	wantRows(t, "one wide row at a time", q.start(false), "faults TestLong")
	wantRows(t, "with time to spare", q.start(true), "TestMiddle")
	finish(testplan.Make, "faults")
	wantRows(t, "while a wide row waits for room", q.start(false), "")
	finish(testplan.Mount, "TestLong")
	wantRows(t, "when it has room", q.start(false), "churn")
	finish(testplan.Make, "churn")
	wantRows(t, "optional rows come last", q.start(false), "TestShort TestOptional")
}

func TestALateRunDropsOnlyOptionalRows(t *testing.T) {
	q := newQueue(testplan.Plan{
		Required: parse(t, "always 500 1 mount TestRequired"),
		Optional: parse(t, "rotate 100 1 real TestLong\nrotate 10 1 real TestShort"),
	}, newCapacity(4, 2))
	wantRows(t, "dropped early", q.dropLate(time.Hour), "")
	wantRows(t, "dropped late", q.dropLate(time.Minute), "TestLong")
	wantRows(t, "started", q.start(false), "TestRequired TestShort")
}

func TestTestsWithRowsOfTheirOwnRunOnce(t *testing.T) {
	table := parse(t, `
		always  5 5 unit ./mds
		rotate 50 50 unit ./mds TestA
		rotate 50 50 unit ./mds TestB
		rotate 50 50 unit ./mds/server TestC
		rotate 50 50 race ./mds TestD`)
	for i, want := range []string{"-skip=^(TestA|TestB)$", "-run=^TestA$"} {
		args := commands{table: table}.of(table[i].Key).args
		if got := args[len(args)-1]; got != want {
			t.Errorf("%v runs with %s, want %s", table[i].Key, got, want)
		}
	}
}
