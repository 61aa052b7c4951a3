// Package cut makes the instant of a snapshot (docs/internals/snapshots.md). Rank 0 is the Leader, and
// every rank is a Participant.
//
//	Prepare   writers flush and go on without buffers; dirfrags are written ahead
//	isnap     rank 0 takes the xlock; each rank recalls the write caps before it acknowledges
//	Settle    statistics reach the root and dirfrags are stored; repeated until no rank has work
//	isnap     the xlock ends, and from here on changes name the new snapshots
//	Confirm   has every rank stayed frozen until then?
//
// A rank that waits too long thaws alone, which fails the attempt. Start at Leader.Cut.
package cut
