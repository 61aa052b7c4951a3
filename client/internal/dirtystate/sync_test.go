package dirtystate

import "testing"

func TestWhichSyncsNeedNoRank(t *testing.T) {
	for name, c := range map[string]struct {
		sync Sync
		want bool
	}{
		"plain writes":                  {Sync{Loner: true, ObjectsShowSize: true}, true},
		"beside other hosts":            {Sync{ObjectsShowSize: true}, false},
		"after a truncation":            {Sync{Loner: true, DataOnly: true}, false},
		"fsync after times were set":    {Sync{Loner: true, ObjectsShowSize: true, TimesSet: true}, false},
		"fdatasync after times are set": {Sync{Loner: true, ObjectsShowSize: true, TimesSet: true, DataOnly: true}, true},
		"a stalled journal":             {Sync{Loner: true, ObjectsShowSize: true, Flushes: maxRecoverable}, false},
	} {
		if got := c.sync.Recoverable(); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
