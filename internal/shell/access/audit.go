package access

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/wire"
)

const (
	refusalsPerMinute = 100 // logged for each key
	maxAuditBytes     = 512 // of a command or a result
	resultUnknown     = "unknown: the caller did not wait"
)

// auditLog writes one line for each command and each refusal.
type auditLog struct {
	log zerolog.Logger

	mu       sync.Mutex
	minute   time.Time // when refusals was last emptied
	refusals map[wire.KeyID]int
}

// Command is an audited command that has ended.
type Command struct {
	Began  time.Time
	Key    string // its name; empty if the caller has none
	From   string // the caller's address
	Line   string // without secrets
	Result string // "ok", or else what is known
}

func (a *auditLog) command(p *peer, r request, result string) {
	write(a.log.Info(), p, r.command, result)
	if p.guard.OnCommand == nil {
		return
	}
	c := Command{Began: time.UnixMicro(r.beganMicros), From: p.from, Line: r.command, Result: result}
	if p.id != nil {
		c.Key = p.id.Name
	}
	p.guard.OnCommand(c)
}

// refusal is limited for each key, so that one key can neither fill the disk nor hide another.
func (a *auditLog) refusal(p *peer, command, reason string) {
	a.mu.Lock()
	if time.Since(a.minute) >= time.Minute {
		a.minute, a.refusals = time.Now(), map[wire.KeyID]int{}
	}
	a.refusals[p.key()]++
	n := a.refusals[p.key()]
	a.mu.Unlock()
	if n > refusalsPerMinute {
		return
	}
	line := a.log.Warn()
	if n == refusalsPerMinute {
		line.Str("note", "further refusals of this key are not logged this minute")
	}
	write(line, p, command, "refused: "+reason)
}

func write(line *zerolog.Event, p *peer, command, result string) {
	name := "-"
	if p.id != nil {
		name = p.id.Name
	}
	line.Str("key", name).Str("from", p.from).Str("command", clip(command)).Str("result", clip(result)).Msg("audit")
}

func clip(s string) string {
	if len(s) <= maxAuditBytes {
		return s
	}
	return strings.ToValidUTF8(s[:maxAuditBytes], "") + "…"
}

// audited reports whether m leaves an audit line even if it is allowed.
func audited(m wire.Message) bool {
	switch m := m.(type) {
	case *wire.MonCommand:
		line := monCommandLine(m)
		_, query := monQueries[line]
		return !query && !strings.HasPrefix(line, "events ")
	case *wire.AdminCommand:
		return !slices.Contains(daemonQueries, m.Cmd)
	case *wire.PGScrub:
		return !m.Look
	}
	return false
}

func monCommandLine(m *wire.MonCommand) string {
	var words []string
	if json.Unmarshal(m.Args, &words) != nil {
		return "(malformed command)"
	}
	if len(words) > 4 && words[0] == "auth" && words[1] == "token" {
		words = words[:4] // without the hash of its secret
	}
	return strings.Join(words, " ")
}

// describe names a message without its data.
func describe(m wire.Message) string {
	switch m := m.(type) {
	case *wire.MonCommand:
		return clip(monCommandLine(m))
	case *wire.AdminCommand:
		return clip(strings.TrimSpace(m.Cmd + " " + strings.TrimPrefix(string(m.Args), "null")))
	case *wire.PGScrub:
		return fmt.Sprintf("scrub %v deep=%t repair=%t", m.PG, m.Deep, m.Repair)
	case *wire.OSDOp:
		return fmt.Sprintf("object %d/%s", m.PG.Pool, clip(m.Object))
	case *wire.Request:
		return strings.TrimSpace(fmt.Sprintf("%v %v %s%s", m.Op, m.Ino, clip(m.Name), clip(m.Xname)))
	}
	return m.WireType().String()
}
