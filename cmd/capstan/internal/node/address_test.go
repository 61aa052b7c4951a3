package node

import (
	"slices"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/shell/conf"
)

func TestSoleServerFollowsTheAddressOfItsHost(t *testing.T) {
	o := Setup{Dir: t.TempDir(), Name: "solo", Advertise: "127.0.0.1:7000"}
	if _, err := Init(t.Context(), o, time.Hour); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		advertise, want string
		refused         bool
	}{
		{"", "127.0.0.1:7000", false},
		{"127.0.0.2", "127.0.0.2:7000", false},
		{"0.0.0.0", "127.0.0.2:7000", true},
		{"127.0.0.2:65535", "127.0.0.2:7000", true},
		{"127.0.0.2:7100", "127.0.0.2:7100", false},
	} {
		o.Advertise = c.advertise
		if err := o.FollowAdvertise(t.Context()); (err != nil) != c.refused {
			t.Fatalf("%q: got %v, want refused = %v", c.advertise, err, c.refused)
		}
		s, err := loadState(o.Dir)
		if err != nil {
			t.Fatal(err)
		}
		settings, err := conf.Load(o.ConfPath())
		if err != nil {
			t.Fatal(err)
		}
		if s.Addr != c.want || !slices.Equal(settings.MonAddrs, []string{c.want}) {
			t.Errorf("%q: the address is %s and mon_addrs is %v, want %s", c.advertise, s.Addr, settings.MonAddrs, c.want)
		}
	}
}
