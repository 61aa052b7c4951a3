package main

import "testing"

func TestOnlyASmallerFailureDomainIsNarrower(t *testing.T) {
	for domains, want := range map[[2]string]bool{
		{"host", "rack"}: true, {"osd", "zone"}: true, {"rack", "host"}: false, {"host", "host"}: false, {"auto", "rack"}: false,
	} {
		if got := isNarrower(domains[0], domains[1]); got != want {
			t.Errorf("%s against %s: got %v", domains[0], domains[1], got)
		}
	}
}
