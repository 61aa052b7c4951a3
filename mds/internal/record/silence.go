package record

import (
	"fmt"

	"github.com/capstan-fs/capstan/wire"
)

// Silences is a change of the set of sessions whose hosts cache nothing, because they have not been
// renewed for V + K (K5). In a segment head it is the whole set.
type Silences struct {
	Began []Silence
	Ended []uint64 // sessions
}

// Silence is the mark of one session.
type Silence struct {
	Session uint64
	Since   int64 // its last renewal, in Unix seconds
}

const (
	silencesVersion = 1
	// The record looks like the end of a transaction of a rank that cannot exist, as audit records do
	// with the id 1. Ranks before version 0.6.0 pass over that.
	silencesRank = wire.MaxRanks
	silencesID   = 2
)

// Row wraps the record for a journal entry.
func (v *Silences) Row() Transaction {
	return Transaction{State: Finished, By: silencesRank, ID: silencesID, Part: putRecord([]byte{silencesVersion}, v)}
}

// SilencesAmong returns the records that Row has wrapped.
func SilencesAmong(rows []Transaction) (list []*Silences, err error) {
	for _, row := range rows {
		if row.By != silencesRank || row.ID != silencesID {
			continue
		}
		v := &Silences{}
		if err := wire.Unmarshal(row.Part, v); err != nil {
			return nil, fmt.Errorf("mds: marks of silent sessions: %w", err)
		}
		list = append(list, v)
	}
	return list, nil
}
