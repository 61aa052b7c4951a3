package client

import "github.com/capstan-fs/capstan/wire"

// overdueMs is the age at which the ranks are told of an object operation.
const overdueMs = 2000

// status implements session.Status.
type status struct{ c *Client }

func (s status) LossesFrom(n uint64) ([]wire.Loss, uint64) { return s.c.env.Losses.From(n) }

func (s status) WaitsFor() *wire.OSDWait {
	objects, ok := s.c.store.Granter.(netObjects)
	if !ok {
		return nil
	}
	if oldest := objects.Open(1); len(oldest) > 0 && oldest[0].SinceMs >= overdueMs {
		return &wire.OSDWait{OSD: wire.OSDID(oldest[0].OSD)}
	}
	return nil
}
