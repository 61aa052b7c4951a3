package main

import (
	"strings"
	"testing"
)

// Whoever leaves a word out is told the whole command, not a number of arguments.
func TestAMissingWordIsNamed(t *testing.T) {
	for _, c := range []struct{ say, want string }{
		{"osd out", "capstan osd out ID"},
		{"osd fsck", "capstan osd fsck DIR"},
		{"pool set data size", "capstan pool set NAME size|min_size|pg_num N"},
		{"pg scrub", "capstan pg scrub PG|all"},
		{"pg foo", "`capstan pg` has no \"foo\"; it has copies, deep-scrub,"},
		{"pool drop x", "it has create, estimate, ls, rm, set"},
		{"osd crush foo", "class, move, weight"},
		{"osd foo", "drain"},
	} {
		r := root()
		r.SetArgs(strings.Fields(c.say))
		if err := r.Execute(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.say, err, c.want)
		}
	}
}

// Buckets have a weight, and OSDs stand in the order of their numbers.
func TestTheTreeIsInOrder(t *testing.T) {
	var b strings.Builder
	err := printTree(&b, []byte(`[{"id":-1,"name":"default","type":"root","weight":3,"children":[-2,-3]},{"id":-2,"name":"h2","type":"host","weight":1,"children":[10]},
		{"id":-3,"name":"h1","type":"host","weight":2,"children":[2]},{"id":2,"name":"osd.2","type":"osd","weight":2,"up":true,"reweight":1},{"id":10,"name":"osd.10","type":"osd","weight":1,"reweight":1}]`))
	lines := strings.Split(b.String(), "\n")
	if err != nil || len(lines) != 6 || !strings.HasSuffix(lines[0], "weight 3") || !strings.Contains(lines[2], "osd.2 ") || !strings.Contains(lines[4], "osd.10 ") || !strings.Contains(lines[4], "DOWN") {
		t.Errorf("%v\n%s", err, b.String())
	}
}

// People read which OSDs have a PG; the ids of stores are in --json.
func TestAnswersForPeople(t *testing.T) {
	for _, c := range []struct{ json, want string }{
		{`[{"pg":"1.2","in_sync":[{"ID":2,"UUID":"ac13"},{"ID":1,"UUID":"3bb4"}]}]`, "1.2  2,1\n"},
		{`{"a":1,"done":"x"}`, "done  x\n"},
	} {
		if got := text([]byte(c.json)); !strings.HasSuffix(got, c.want) {
			t.Errorf("%s: %q", c.json, got)
		}
	}
	if osdState(true, true) != "up, out" || osdState(false, false) != "DOWN" {
		t.Error(osdState(true, true), osdState(false, false))
	}
}
