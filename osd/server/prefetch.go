package server

import (
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/osd"
)

// prefetch reads what the core will need for a batch of messages, before it takes the core's lock.
// If the disk has to seek, only this connection waits.
func (d *Daemon) prefetch(batch []msgr.Frame) {
	s, ok := d.store.(osd.Prefetcher)
	if !ok {
		return
	}
	for i := range batch {
		osd.Prefetch(s, batch[i].Msg)
	}
}
