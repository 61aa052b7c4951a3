// Package rate holds many clients to one rate. Each paces itself with a Bucket, and reports its
// Demand to a Pool, which answers with its share. Rates are per second, and times in nanoseconds.
package rate

// ReportEvery is the time between two reports of a client.
const ReportEvery = int64(second)

const (
	second       = 1e9
	burstSeconds = 0.25 // of its share that an idle client saves up
)

// Demand is what a client has done since its last report.
type Demand struct {
	Share, Used float64
	Limited     bool // it would have used more
}

// Mark is a place in the sum of all that a Bucket was charged.
type Mark float64

// Bucket charges work after it is done. New work waits until all earlier work is paid for, so work
// of any size gets its turn. SetShare must be called first.
type Bucket struct {
	share                   float64
	charged, paid, reported Mark
	paidAt, reportedAt      int64
}

// SetShare changes the rate, which must be positive. That affects work that is already waiting.
func (b *Bucket) SetShare(now int64, share float64) {
	if b.share == 0 {
		b.reportedAt = now
	}
	b.pay(now)
	b.share = share
}

func (b *Bucket) pay(now int64) {
	earned := b.share * float64(now-b.paidAt) / second
	b.paid, b.paidAt = min(b.paid+Mark(earned), b.charged+Mark(b.share*burstSeconds)), now
}

// Charge records work.
func (b *Bucket) Charge(now int64, n uint64) {
	b.pay(now)
	b.charged += Mark(n)
}

// Mark returns what work that arrives now has to wait for.
func (b *Bucket) Mark() Mark { return b.charged }

// Delay returns the time until m is paid for, but at most ReportEvery.
func (b *Bucket) Delay(now int64, m Mark) int64 {
	b.pay(now)
	return int64(min(max(float64(m-b.paid), 0)/b.share*second, float64(ReportEvery)))
}

// Report returns the demand since the last call.
func (b *Bucket) Report(now int64) Demand {
	b.pay(now)
	done := min(b.charged, b.paid)
	used := float64(done-b.reported) * second / float64(max(now-b.reportedAt, 1))
	b.reported, b.reportedAt = done, now
	return Demand{Share: b.share, Used: used, Limited: float64(b.charged-b.paid) > b.share || used >= 0.9*b.share}
}
