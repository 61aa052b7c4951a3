package mon

import (
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
)

// beginLeadership names the leadership that makes the following epochs of the OSDMap (R14). It begins
// no epoch itself, so elections alone push no era out of the map.
type beginLeadership struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Leadership clustermap.Leadership
}

func (c *beginLeadership) String() string { return fmt.Sprintf("begin leadership %x", c.Leadership.ID) }

func (c *beginLeadership) apply(e *edit) error {
	e.leadership = &c.Leadership
	return nil
}

// SetLeadership gives a new leader its identity, which no other leader may ever have had.
func (l *Leader) SetLeadership(identity clustermap.Leadership) { l.identity = identity }

// announceLeadership comes before every other proposal of this leader. Monitors before 0.7.0 could not
// read it, so an upgraded cluster begins when it is finalized.
func (l *Leader) announceLeadership() {
	if l.identity.ID != 0 && l.state.leadership != l.identity && l.state.keepsFormer() {
		l.decideOnce("leadership", &beginLeadership{Leadership: l.identity})
	}
}
