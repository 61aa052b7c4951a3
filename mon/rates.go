package mon

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/rate"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxRateLimits  = 16_384
	maxRateSubject = 256
	rateWarmUp     = 3 * rate.ReportEvery // in which a new leader learns the shares that clients hold
)

// RateEdit changes the limits of a subject. A nil rate stays as it is, and 0 removes it.
type RateEdit struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Subject    wire.RateSubject
	Bytes, Ops *uint64
}

func (c *RateEdit) String() string { return "change the rate limit of " + string(c.Subject) }

func (c *RateEdit) apply(e *edit) error {
	old, _ := e.old.Rates.Get(c.Subject)
	next := wire.RateLimit{Subject: c.Subject, Bytes: *cmp.Or(c.Bytes, &old.Bytes), Ops: *cmp.Or(c.Ops, &old.Ops)}
	if next == old {
		return nil
	}
	entries := slices.DeleteFunc(slices.Clone(e.old.Rates.All()), func(l wire.RateLimit) bool { return l == old })
	if next.Bytes != 0 || next.Ops != 0 {
		entries = append(entries, next)
		slices.SortFunc(entries, func(a, b wire.RateLimit) int { return cmp.Compare(a.Subject, b.Subject) })
	}
	if len(entries) > maxRateLimits {
		return refuse(EINVAL, "a cluster has at most %d rate limits: remove one first", maxRateLimits)
	}
	e.rates = &wire.RateLimits{Entries: entries}
	return nil
}

// setRate reads `rate set SUBJECT BYTES OPS`. An empty rate stays as it is.
func setRate(l *Leader, args []string) (Change, error) {
	uid, isUser := wire.RateSubject(args[0]).User()
	switch kind, name, _ := strings.Cut(args[0], " "); {
	case !l.state.finalized():
		return nil, refuse(EOPNOTSUPP, "the monitors keep rate limits only after an upgrade is complete: "+
			"upgrade every monitor, then run `capstan mon finalize`")
	case isUser && uid == 0:
		return nil, refuse(EINVAL, "root cannot be limited, because a mount does its own work as root: limit a key instead")
	case isUser:
	case kind != "key" && kind != "volume" || name == "" || len(args[0]) > maxRateSubject:
		return nil, fmt.Errorf("%.100q names no key, volume or user", args[0])
	case kind == "key" && l.state.Keys == nil:
		return nil, refuse(ENOENT, "this cluster has no keys: limit a volume instead")
	case kind == "key":
		if _, ok := l.state.Keys.ByName(name); !ok {
			return nil, refuse(ENOENT, "there is no key %q: `capstan auth ls` lists them", name)
		}
	}
	var rates [2]*uint64
	for i, text := range args[1:] {
		if text == "" {
			continue
		}
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil || n > wire.MaxRate {
			return nil, fmt.Errorf("a rate is a number from 0 to 2^50, not %q", text)
		}
		rates[i] = &n
	}
	return &RateEdit{Subject: wire.RateSubject(args[0]), Bytes: rates[0], Ops: rates[1]}, nil
}

func removeRate(l *Leader, args []string) (Change, error) {
	limit, ok := l.state.Rates.Get(wire.RateSubject(args[0]))
	if !ok {
		return nil, refuse(ENOENT, "%s has no rate limit", args[0])
	}
	return &RateEdit{Subject: limit.Subject, Bytes: new(uint64), Ops: new(uint64)}, nil
}

// RateStatus is a row of `rate ls`.
type RateStatus struct {
	wire.RateLimit
	BytesUsed rate.Usage `json:"bytes_used"`
	OpsUsed   rate.Usage `json:"ops_used"`
}

func showRates(l *Leader) any {
	rows := []RateStatus{}
	for _, limit := range l.state.Rates.All() {
		p := cmp.Or(l.rates.pools[limit.Subject], &ratePools{})
		rows = append(rows, RateStatus{limit, p.bytes.Usage(l.now), p.ops.Usage(l.now)})
	}
	return rows
}

// rateShares divides the limits among clients. Shares are not stored: clients report theirs.
type rateShares struct {
	limits *wire.RateLimits // as of the last report
	pools  map[wire.RateSubject]*ratePools
}

type ratePools struct{ bytes, ops rate.Pool[ConnID] }

func (r *rateShares) grant(now int64, limits *wire.RateLimits, from ConnID, m *wire.RateReport, warm bool) *wire.RateGrant {
	if limits != r.limits {
		r.limits = limits
		maps.DeleteFunc(r.pools, func(s wire.RateSubject, _ *ratePools) bool {
			_, ok := limits.Get(s)
			return !ok
		})
	}
	limit, ok := limits.Get(m.Subject)
	if !ok {
		return &wire.RateGrant{}
	}
	p := r.pools[m.Subject]
	if p == nil {
		p = &ratePools{}
		r.pools[m.Subject] = p
	}
	share := func(pool *rate.Pool[ConnID], limit uint64, d wire.RateDemand) wire.MilliRate {
		if limit == 0 {
			return 0
		}
		demand := rate.Demand{Share: d.Share.PerSecond(), Used: d.Used.PerSecond(), Limited: d.Limited}
		return wire.MilliRateOf(pool.Grant(now, float64(limit), from, demand, warm))
	}
	return &wire.RateGrant{Bytes: share(&p.bytes, limit.Bytes, m.Bytes), Ops: share(&p.ops, limit.Ops, m.Ops)}
}
