package ranksim

import "testing"

// The balancer gets ten intervals. Messages cost ten times what they do, so that there are fewer.
func TestANewJobSoonHasMostOfWhatPinsWouldGive(t *testing.T) {
	p := Defaults()
	p.Frame *= 10
	p.Balance, p.BalanceNs = true, 1e9
	for _, ranks := range []int{4, 16} {
		pinned, err := Run(ranks, p, Load{Clients: 2, Window: 2, Warm: 1500e6, Span: 500e6})
		if err != nil {
			t.Fatal(err)
		}
		free, err := Run(ranks, p, Load{Clients: 2, Window: 2, Warm: 10 * p.BalanceNs, Span: 500e6, Free: true, Job: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("with pins %+v, without %+v", pinned, free)
		if free.Rate < 0.8*pinned.Rate || free.Moves > 2*uint64(ranks) {
			t.Errorf("%d ranks have %.2f of the rate, after %d moves", ranks, free.Rate/pinned.Rate, free.Moves)
		}
	}
}
