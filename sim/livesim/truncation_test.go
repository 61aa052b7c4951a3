package livesim

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// A client that is cut off can only truncate under a delegation.
func TestAsynchronousTruncationMeetsFaults(t *testing.T) {
	const kept = 10
	data := large("stored")
	for name, fault := range map[string]func(o outage) (want []byte){
		"failover": func(o outage) []byte {
			o.kill(o.activeMDS())
			o.away.setCut(false)
			return data[:kept]
		},
		"eviction": func(o outage) []byte {
			o.evict()
			o.comeBack()
			return data[:kept]
		},
		"eviction and a reader": func(o outage) []byte {
			o.evict()
			o.peer.expect("d/f", data)
			o.comeBack()
			return data[:kept]
		},
		"eviction and a writer": func(o outage) []byte {
			o.evict()
			o.must(o.peer.writeFile("d/f", data))
			o.comeBack("setattr /d/f")
			if err := o.mustOpen(o.away, "d/f").close(); !errors.Is(err, client.ErrLost) {
				o.Errorf("close: %v, want the loss", err)
			}
			return data
		},
	} {
		t.Run(name, func(t *testing.T) {
			duringOutage(t, func(o outage) {
				o.delegate("d")
				o.must(errors.Join(o.away.writeFile("d/f", data), o.away.sync()))
				time.Sleep(50 * time.Millisecond)
				contest := o.cutOffFirst()
				o.must(call(func(k *client.Caller) error {
					ino, err := o.away.resolve(k, "d/f")
					if err == nil {
						_, err = o.away.Setattr(k, ino, client.SetAttr{Set: wire.SetSize, Attr: wire.SetAttr{Size: kept}})
					}
					return err
				}))
				contest()
				want := fault(o)
				o.peer.expect("d/f", want)
				o.away.expect("d/f", want)
				f := o.mustOpen(o.away, "d/f")
				o.must(errors.Join(f.write([]byte("end"), uint64(len(want)+5)), f.close()))
				o.peer.expect("d/f", slices.Concat(want, make([]byte, 5), []byte("end")))
			})
		})
	}
}
