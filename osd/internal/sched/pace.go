package sched

import "math"

// IO is a kind of client request to the disk. Each has its own usual latency.
type IO uint8

// The kinds of IO.
const (
	Read IO = iota
	Commit
	kinds
)

const (
	// idleNs without client I/O lets background work use the whole disk.
	idleNs = 5e9

	// The depth is how many jobs the device takes at once. It grows while jobs are fast. A slow
	// job halves it and holds it for a while: on a hard disk, two jobs only add seeks. This also
	// bounds the queue that the first client after a pause finds.
	maxDepth    = 8
	fastJobNs   = 20e6
	depthHoldNs = 2e9
	slowJobNs   = 50e6

	// The level is how many jobs run on average while clients are active. At 1/4, one job runs for
	// a quarter of the time. It never falls below minLevel, so that background work finishes.
	minLevel   = 1.0 / 8
	startLevel = 1.0 / 4
	// A client request that takes more than tolerance times the usual worst halves the level. The
	// level doubles in doublingSamples other requests, so it settles where one in that many is
	// slow. It also doubles in doublingNs, for clients that send little.
	tolerance       = 2
	doublingSamples = 400
	doublingNs      = 20e9
	// codingTolerance applies while all jobs are for erasure coding. That goes on for as long as data
	// arrives, and each object involves many disks.
	codingTolerance = 1.3

	// Unused time is kept for burstNs, because Dispatch may run only once a tick. One long job
	// delays the next by at most maxPauseNs.
	burstNs    = 100e6
	maxPauseNs = 5e9

	// If no client request has had the disk to itself for probeEveryNs, jobs pause for probeNs.
	probeEveryNs = 2e9
	probeNs      = 100e6
)

// pace decides when the next background job may start.
type pace struct {
	running int
	depth   int
	level   float64
	credit  float64 // nanoseconds of job time that the level allows now
	usual   [kinds]baseline

	accountedAt int64
	endedAt     int64 // of the last job
	clientAt    int64 // of the last client I/O
	probeAt     int64 // when the next pause begins
	levelCutAt  int64
	depthCutAt  int64

	codingJobAt, otherJobAt int64 // when the last of each began
}

func newPace(now int64) pace {
	return pace{depth: 1, level: startLevel, accountedAt: now, endedAt: now, clientAt: now - idleNs,
		depthCutAt: now - depthHoldNs, codingJobAt: now - idleNs, otherJobAt: now - idleNs}
}

func (p *pace) idle(now int64) bool { return now-p.clientAt >= idleNs }

// account brings the credit up to date.
func (p *pace) account(now int64) {
	dt := float64(now - p.accountedAt)
	p.accountedAt = now
	if p.idle(now) {
		p.credit = 0
		return
	}
	p.credit += dt * (p.level - float64(p.running))
	p.credit = min(max(p.credit, -p.level*maxPauseNs), p.level*burstNs)
	if p.running > 0 || p.credit < 0 { // only while the level is in use
		p.raise(min(dt/doublingNs, 1))
	}
}

// raise raises the level by a fraction of a doubling.
func (p *pace) raise(fraction float64) {
	p.level = min(p.level*(1+math.Ln2*fraction), float64(p.depth))
}

func (p *pace) admits(now int64) bool {
	p.account(now)
	if p.idle(now) {
		return p.running < p.depth
	}
	if now >= p.probeAt {
		if p.running > 0 || now < max(p.probeAt, p.endedAt)+probeNs {
			return false
		}
		p.probeAt = now + probeEveryNs
	}
	return p.credit >= 0 && float64(p.running) < p.level
}

func (p *pace) begin(now int64, coding bool) {
	p.account(now)
	p.running++
	if coding {
		p.codingJobAt = now
	} else {
		p.otherJobAt = now
	}
}

// tolerated is the longest that a client request may take. All jobs share one level, so the stricter
// limit would also slow down the recovery of replicas.
func (p *pace) tolerated(usualWorst int64) int64 {
	if p.codingJobAt-p.otherJobAt >= idleNs {
		return int64(codingTolerance * float64(usualWorst))
	}
	return tolerance * usualWorst
}

// adaptDepth takes the time of a job that has used the disk, and is about to end.
func (p *pace) adaptDepth(began, now int64) {
	p.account(now)
	switch took := now - began; {
	case took <= fastJobNs && p.running >= p.depth && now-p.depthCutAt >= depthHoldNs:
		p.depth = min(p.depth+1, maxDepth)
	case took > slowJobNs && began >= p.depthCutAt: // jobs that began before the last cut do not show its effect
		p.depth, p.depthCutAt = max(p.depth/2, 1), now
		p.level = min(p.level, float64(p.depth))
	}
}

func (p *pace) end(now int64) {
	p.account(now)
	p.running--
	p.endedAt = now
}

// sample takes the latency of one client request.
func (p *pace) sample(kind IO, began, now int64) {
	p.account(now)
	p.clientAt = now
	usual := &p.usual[kind]
	alone := p.running == 0 && p.endedAt <= began
	if alone {
		usual.add(now - began)
		if now < p.probeAt || now >= max(p.probeAt, p.endedAt)+probeNs {
			p.probeAt = now + probeEveryNs
		}
	}
	worst, known := usual.worst()
	switch {
	case !known:
	case alone && p.credit >= 0: // no job is being held back
	case alone || now-began <= p.tolerated(worst):
		p.raise(1.0 / doublingSamples)
	case began >= p.levelCutAt:
		p.level, p.levelCutAt = max(p.level/2, minLevel), now
	}
}

// A baseline covers two windows of windowSamples, so its worst is about the 99th percentile. Fewer
// would make a hard disk's usual queueing look like harm. Until it has minSamples it says nothing.
const (
	windowSamples = 128
	minSamples    = 16
)

// baseline is the worst recent latency of client requests that met no background job.
type baseline struct {
	previous, current int64
	samples           int
}

func (b *baseline) add(latency int64) {
	if b.samples >= windowSamples {
		*b = baseline{previous: b.current}
	}
	b.current = max(b.current, latency, 1)
	b.samples++
}

func (b *baseline) worst() (latency int64, known bool) {
	return max(b.previous, b.current), b.previous > 0 || b.samples >= minSamples
}
