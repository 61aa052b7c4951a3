// Package rates administers the rate limits that the monitors keep.
package rates

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// ErrOldMonitor implies that there are no limits.
var ErrOldMonitor = errors.New("the leading monitor is too old to keep rate limits: " +
	"upgrade every monitor, then run `capstan mon finalize`")

func command(ctx context.Context, e *connect.Env, words ...string) (json.RawMessage, error) {
	reply, err := e.MonCommand(ctx, append([]string{"rate"}, words...)...)
	if refused, ok := errors.AsType[*mon.Refused](err); ok && strings.HasPrefix(refused.Text, "unknown command") {
		err = ErrOldMonitor
	}
	return reply, err
}

// Set changes the limits of a subject. A nil rate stays as it is, and 0 removes it.
func Set(ctx context.Context, e *connect.Env, s wire.RateSubject, bytes, ops *uint64) error {
	word := func(n *uint64) string {
		if n == nil {
			return ""
		}
		return strconv.FormatUint(*n, 10)
	}
	_, err := command(ctx, e, "set", string(s), word(bytes), word(ops))
	return err
}

// Remove ends the limits of a subject. The monitors refuse with ENOENT if it has none.
func Remove(ctx context.Context, e *connect.Env, s wire.RateSubject) error {
	_, err := command(ctx, e, "rm", string(s))
	return err
}

// List returns all limits with their present use.
func List(ctx context.Context, e *connect.Env) (list []mon.RateStatus, err error) {
	reply, err := command(ctx, e, "ls")
	if err == nil {
		err = json.Unmarshal(reply, &list)
	}
	return list, err
}

// Notes names the limits that are slowing clients, in a few lines.
func Notes(ctx context.Context, e *connect.Env) (notes []string) {
	const most = 4
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	list, err := List(ctx, e)
	if err != nil && !errors.Is(err, ErrOldMonitor) {
		return []string{"rate limits are not shown: " + err.Error()}
	}
	for _, s := range list {
		const format = "the rate limit of %s, %v%s, slows %d of its %d clients"
		if u := s.BytesUsed; s.Bytes != 0 && u.Limited > 0 {
			notes = append(notes, fmt.Sprintf(format, s.Subject, report.Size(s.Bytes), "/s", u.Limited, u.Clients))
		}
		if u := s.OpsUsed; s.Ops != 0 && u.Limited > 0 {
			notes = append(notes, fmt.Sprintf(format, s.Subject, s.Ops, " ops/s", u.Limited, u.Clients))
		}
	}
	if len(notes) > most {
		notes = append(notes[:most-1], fmt.Sprintf("%d more rate limits slow clients: see `capstan rate ls`", len(notes)-most+1))
	}
	return notes
}
