package server

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

func TestStoredRateLimitsReachOnlyTheirTenants(t *testing.T) {
	s := mon.Empty()
	for _, subject := range []wire.RateSubject{"volume web", "key b", "volume db", "key a"} {
		next, err := s.Apply(&mon.RateEdit{Subject: subject, Ops: new(uint64(5))})
		if err == nil {
			s, err = mon.DecodeState(next.Encode())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for path, want := range map[string][]wire.RateSubject{
		"":                  {"key a", "volume db", "volume web"},
		"/home":             {"key a"},
		"/volumes/web/logs": {"key a", "volume web"},
	} {
		key := &wire.Identity{Name: "a", Path: path}
		var got []wire.RateSubject
		for _, l := range ratesFor(key, s.Rates).All() {
			got = append(got, l.Subject)
		}
		if !slices.Equal(got, want) || mayShare(key, "volume db") != (path == "") {
			t.Errorf("a key for %q gets %q, want %q and no share of others", path, got, want)
		}
	}
}
