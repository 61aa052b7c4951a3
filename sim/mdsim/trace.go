package mdsim

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// traceEffects writes all effects of one step of a rank to Options.Trace, one line each.
func (w *World) traceEffects(rank wire.Rank, eff *mds.Effects) {
	if w.opt.Trace == nil {
		return
	}
	encode := func(v any) []byte {
		b, err := wire.Append(nil, v)
		if err != nil {
			w.fail("trace: encode %T: %v", v, err)
		}
		return b
	}
	b := fmt.Appendf(nil, "step %d rank %d %v tick %d exit %v blocklist %v hangup %v\n",
		w.now, rank, eff.State, eff.NextTick, eff.Exit, eff.Blocklist, eff.Hangup)
	for _, s := range eff.Sends {
		b = fmt.Appendf(b, "send %d %d %T %x\n", s.To, s.Tid, s.Msg, encode(s.Msg))
	}
	for _, s := range eff.Peers {
		b = fmt.Appendf(b, "peer %d %T %x\n", s.To, s.Msg, encode(s.Msg))
	}
	for _, j := range eff.Journal {
		b = fmt.Appendf(b, "journal %d %x\n", j.Off, j.Bytes)
	}
	for _, o := range eff.Objects {
		b = fmt.Appendf(b, "object %d %v %t %d", o.Token, o.Obj, o.FullTry, o.Barrier)
		for i := range o.Ops {
			b = fmt.Appendf(b, " %x:%x", encode(&o.Ops[i]), o.Ops[i].Data)
		}
		b = append(b, '\n')
	}
	for _, l := range eff.Logs {
		b = fmt.Appendf(b, "log %d %s\n", l.Level, l.Text)
	}
	if _, err := w.opt.Trace.Write(b); err != nil {
		w.fail("trace: %v", err)
	}
}
