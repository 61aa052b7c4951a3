package osd

import "github.com/capstan-fs/capstan/wire"

func (e *Effects) send(to wire.OSDID, m wire.Message, data ...[]byte) {
	if to != wire.NoOSD {
		e.Sends = append(e.Sends, Send{To: to, Msg: m, Data: data})
	}
}

// output collects the effects of the components.
type output struct{ eff *Effects }

func (o output) Send(to wire.OSDID, m wire.Message, data ...[]byte) { o.eff.send(to, m, data...) }

func (o output) SendSummed(to wire.OSDID, m wire.Message, crc uint32, data ...[]byte) {
	o.eff.Sends = append(o.eff.Sends, Send{To: to, Msg: m, Data: data, Summed: true, CRC: crc})
}

func (o output) Free(b []byte) { o.eff.Free = append(o.eff.Free, b) }
