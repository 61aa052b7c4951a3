package mapfile

import (
	"bytes"
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// Name is the name of an OSD's copy in its data directory.
const Name = "maps"

// Copy holds the newest maps that an OSD may have acted on.
type Copy struct {
	Owner wire.Member
	OSD   *clustermap.OSDMap
	FS    *clustermap.FSMap
}

type copyRecord struct {
	Owner   wire.Member
	OSD, FS []byte
}

// Encode gives the bytes that DecodeCopy reads.
func (c Copy) Encode() ([]byte, error) {
	return wire.Append(nil, &copyRecord{c.Owner, c.OSD.Encode(), c.FS.Encode()})
}

// ReadCopy reads what a Log stored, or an OSDCopy file of 0.2.0.
func ReadCopy(path string) (c Copy, err error) {
	b, err := readFile(path)
	if err != nil {
		return Copy{}, err
	}
	if records, ok := bytes.CutPrefix(b, []byte(osdLog+"\n")); ok {
		c, err = decodeLog(records)
	} else if b, err = OSDCopy.payload(path, b); err == nil {
		c, err = DecodeCopy(b)
	} else {
		return Copy{}, err
	}
	if err != nil {
		return Copy{}, fmt.Errorf("%s: %w", path, err)
	}
	return c, nil
}

// DecodeCopy decodes the payload of an OSDCopy file.
func DecodeCopy(payload []byte) (c Copy, err error) {
	var rec copyRecord
	if err = wire.Unmarshal(payload, &rec); err != nil {
		return c, err
	}
	c.Owner = rec.Owner
	if c.OSD, err = clustermap.DecodeOSDMap(rec.OSD); err == nil {
		c.FS, err = clustermap.DecodeFSMap(rec.FS)
	}
	return c, err
}

// BehindText is part of the text of every BehindError.
const BehindText = "lacks changes that this OSD has seen"

// BehindError says that the monitors' map cannot be a later state of the cluster than an OSD's copy.
type BehindError struct {
	Lacks       wire.SeenInMap
	have, saved wire.Epoch
}

func (e *BehindError) Error() string {
	return fmt.Sprintf("the monitors' map (epoch %d) %s (epoch %d): "+
		"they run on an old or empty store; stop them and use `capstan mon restore`", e.have, BehindText, e.saved)
}

// CheckSuccessor returns a *BehindError if m cannot be a later state of the cluster than c. Acting on such
// a map could make a stale replica the primary, which would then overwrite acknowledged data.
func (c Copy) CheckSuccessor(m *clustermap.OSDMap) error {
	if c.OSD == nil {
		return nil
	}
	for _, id := range m.ChangesSince(c.OSD).PGs {
		if seen := (wire.SeenInMap{Epoch: c.OSD.Epoch, PG: id, Interval: c.OSD.PGs[id].Interval}); m.Lacks(seen) {
			return &BehindError{Lacks: seen, have: m.Epoch, saved: c.OSD.Epoch}
		}
	}
	if m.Epoch < c.OSD.Epoch {
		return &BehindError{Lacks: wire.SeenInMap{Epoch: c.OSD.Epoch}, have: m.Epoch, saved: c.OSD.Epoch}
	}
	return nil
}
