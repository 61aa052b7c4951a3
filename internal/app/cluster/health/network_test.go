package health

import (
	"strings"
	"testing"

	osdserver "github.com/capstan-fs/capstan/osd/server"
)

func TestOneBrokenCableIsOneWarning(t *testing.T) {
	fails := func(own string, peers ...string) (s osdserver.NetworkState) {
		s.Addr = own + ":6801"
		for _, host := range peers {
			s.Failed = append(s.Failed, osdserver.FailedRoute{Addr: host + ":6802", Error: "timeout"})
		}
		return s
	}
	got := networkWarnings(map[string]osdserver.NetworkState{
		"osd.0": fails("a", "c"), "osd.1": fails("b", "c", "c"), "osd.2": fails("c", "a", "b"), "osd.3": fails("c", "a"), "osd.4": fails("d"),
	})
	if len(got) != 1 || got[0].Subject != "c" || !strings.Contains(got[0].What, "between c and a, b,") {
		t.Errorf("%+v", got)
	}
}
