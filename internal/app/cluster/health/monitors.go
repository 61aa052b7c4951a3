package health

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// MonStatus is the state that one monitor reports.
type MonStatus struct {
	Name  string `json:"name"`
	Addr  string `json:"addr"`
	State string `json:"state"` // leads, follows, alone (it hears of no leader), silent
	Why   string `json:"why,omitempty"`
}

// States of a monitor.
const (
	MonLeads   = "leads"
	MonFollows = "follows"
	MonAlone   = "alone"
	MonSilent  = "silent"
)

// askMons asks all monitors in parallel, since the maps do not show which are unreachable.
func askMons(ctx context.Context, e *connect.Env, m *clustermap.MonMap) []MonStatus {
	out := make([]MonStatus, len(m.Mons))
	var wg sync.WaitGroup
	for i, in := range m.Mons {
		addr := in.Addr
		if netaddr.IsWildcard(addr) && i < len(e.Conf.MonAddrs) { // as an older monitor advertises it
			addr = e.Conf.MonAddrs[i]
		}
		wg.Go(func() {
			out[i] = MonStatus{Name: "mon." + in.Name, Addr: addr}
			out[i].State, out[i].Why = askMon(ctx, e, addr, clustermap.Growth{MonEpoch: m.Epoch})
		})
	}
	wg.Wait()
	return out
}

// AskMon finds a monitor's state by sending a command that only the leader executes. The others
// reply with the leader's address.
func AskMon(ctx context.Context, e *connect.Env, addr string) (state, why string) {
	return askMon(ctx, e, addr, clustermap.Growth{})
}

// leadsItself is why a monitor from an early image is outside the quorum.
const leadsItself = "it has returned from an old image, and leads a second cluster whose writes will be dropped"

func askMon(ctx context.Context, e *connect.Env, addr string, known clustermap.Growth) (state, why string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	c, err := msgr.DialCaller(ctx, e.Net, addr, msgr.Peer{Instance: connect.NewInstance(wire.KindTool, 0), Cluster: e.Conf.Cluster}, nil)
	if err != nil {
		return MonSilent, shortCause(err)
	}
	defer c.Close()
	words, err := json.Marshal([]string{"mon", "dump"})
	if err != nil {
		return MonSilent, err.Error()
	}
	r, _, err := c.Call(ctx, &wire.MonCommand{Args: words})
	if err != nil {
		return MonSilent, shortCause(err)
	}
	if reply, is := r.(*wire.MonCommandReply); is {
		var own clustermap.MonMap
		if json.Unmarshal(reply.JSON, &own) == nil && known.Outdates(nil, &own) {
			return MonAlone, leadsItself
		}
	}
	if no, is := r.(*wire.MonNotLeader); !is {
		return MonLeads, ""
	} else if no.Leader == "" {
		return MonAlone, "it hears of no leader"
	}
	return MonFollows, ""
}

// shortCause returns the cause of err without the operation and address.
func shortCause(err error) string {
	var errno syscall.Errno
	switch {
	case errors.As(err, &errno):
		return errno.Error()
	case errors.Is(err, context.DeadlineExceeded):
		return "nothing within a second"
	}
	return err.Error()
}

// addMons warns of monitors outside the quorum.
func (s *Status) addMons(mons []MonStatus) {
	s.Mons = mons
	for _, m := range mons {
		switch m.State {
		case MonSilent:
			s.warn(warn("MON_DOWN", m.Name, fmt.Sprintf("start it (%s)", s.launcher.Start(m.Name)), "%s at %s does not answer: %s", m.Name, m.Addr, m.Why))
		case MonAlone:
			do := "it joins by itself when the other monitors reach it; its log names those that it cannot reach"
			if m.Why == leadsItself {
				do = "let the other monitors reach it; if it runs a release before 0.7.0, stop its server and set that up anew with `capstan server rm` and `capstan join`"
			}
			s.warn(warn("MON_DOWN", m.Name, do, "%s at %s is not in the quorum: %s", m.Name, m.Addr, m.Why))
		}
	}
}

// warn appends a warning.
func (s *Status) warn(w Warning) {
	s.Warnings = append(s.Warnings, w)
	if s.Health == "ok" {
		s.Health = w.What
	} else {
		s.Health += ", " + w.What
	}
}

// monsText summarizes the quorum in one line.
func monsText(mons []MonStatus) string {
	var in []string
	for _, m := range mons {
		switch m.State {
		case MonLeads:
			in = append(in, m.Name+" (leads)")
		case MonFollows:
			in = append(in, m.Name)
		}
	}
	return fmt.Sprintf("%d of %d in the quorum: %s", len(in), len(mons), strings.Join(in, ", "))
}
