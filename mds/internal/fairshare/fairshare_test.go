package fairshare

import "testing"

func TestLightFollowsRecentUse(t *testing.T) {
	l, now := Ledger{HalfLifeNs: 1e6}, int64(365*24*3600e9)
	var flood, peer, quiet Account
	for range 1000 {
		l.Charge(&flood, now, 1)
		if l.Light(flood) {
			t.Fatal("the only client is light")
		}
	}
	l.Charge(&peer, now, 600)
	l.Charge(&quiet, now, 400)
	if l.Light(peer) || !l.Light(quiet) || !l.Light(Account{}) || peer.Compare(flood) >= 0 {
		t.Errorf("flood %v, peer %v, quiet %v", flood, peer, quiet)
	}
	l.Charge(&quiet, now+10e6, 3)
	if l.Light(quiet) || !l.Light(flood) {
		t.Errorf("ten half-lives later: flood %v, quiet %v", flood, quiet)
	}
}
