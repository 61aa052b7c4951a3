package keyring

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Record is a Ring as it is stored in a seed, in Raft's log and in a snapshot. Ring explains the fields.
type Record struct {
	_msgpack struct{} `msgpack:",as_array"`
	Epoch    uint64
	CACert   []byte
	CAKey    []byte
	Required bool
	Keys     []Key // by ascending id
	Tokens   []Token

	Departures []Departure `wire:"optional,3"`
	Generation uint64      `wire:"optional,3"`
	Next       *NextCA     `wire:"optional,3"`
}

// Record returns the stored form of r, or nil if r is nil.
func (r *Ring) Record() *Record {
	if r == nil {
		return nil
	}
	rec := &Record{Epoch: r.Epoch, CACert: r.CACert, CAKey: r.CAKey, Required: r.Required, Keys: slices.Collect(r.Keys()),
		Tokens: r.Tokens, Departures: r.Departures, Generation: r.Generation}
	if r.Next != nil {
		rec.Next = new(*r.Next)
		rec.Next.Pending = slices.Collect(r.PendingKeys())
	}
	return rec
}

// Ring returns the ring that rec stores, or nil if rec is nil.
func (rec *Record) Ring() *Ring {
	if rec == nil {
		return nil
	}
	r := &Ring{Epoch: rec.Epoch, CACert: rec.CACert, CAKey: rec.CAKey, Required: rec.Required, keys: tableOf(rec.Keys),
		Tokens: rec.Tokens, Departures: rec.Departures, Generation: rec.Generation}
	if rec.Next != nil {
		r.Next = new(*rec.Next)
		r.Next.Pending = nil
		r.pending = sortedSet[wire.KeyID, ascending](slices.Clone(rec.Next.Pending))
	}
	return r
}
