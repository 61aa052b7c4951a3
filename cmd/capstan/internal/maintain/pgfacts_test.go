package maintain

import (
	"reflect"
	"testing"
)

func TestPGsAreVisitedOnceForEachMap(t *testing.T) {
	v, _ := cluster(t)
	v.servers = v.servers[:2]
	var facts pgFacts
	want := v.pgReasons()
	if got := facts.pgReasons(v); len(want) == 0 || !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
	clear(v.osd.PGs) // only another visit could notice this
	if got := facts.pgReasons(v); !reflect.DeepEqual(got, want) {
		t.Errorf("the second answer is %v, want %v", got, want)
	}
	v.osd = v.osd.Next()
	if got := facts.pgReasons(v); len(got) > 0 {
		t.Errorf("the answer for the next map is %v", got)
	}
}
