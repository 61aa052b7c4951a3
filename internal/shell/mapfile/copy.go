package mapfile

import (
	"bytes"
	"fmt"
	"time"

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
	have, saved *clustermap.OSDMap
}

func (e *BehindError) Error() string {
	return fmt.Sprintf("the monitors' map (epoch %d) %s (epoch %d): %s", e.have.Epoch, BehindText, e.saved.Epoch, e.cause())
}

// cause says which side has gone back to an earlier state. That side has used an epoch for the second
// time, so its leader is the later one, unless a clock was wrong.
func (e *BehindError) cause() string {
	first, forked := e.have.ForkFrom(e.saved)
	if !forked {
		return "they probably run on an old or empty store, and need `capstan mon restore`"
	}
	monitors, own := e.have.MadeBy(first).Began, e.saved.MadeBy(first).Began
	guess := "the monitors have probably gone back to an old store"
	if own > monitors {
		guess = "this OSD has probably run under a monitor from an old image"
	}
	date := func(unix int64) string { return time.Unix(unix, 0).UTC().Format(time.RFC3339) }
	return fmt.Sprintf("the histories differ from epoch %d on, the monitors' under a leader of %s and the OSD's under a leader of %s, so %s",
		first, date(monitors), date(own), guess)
}

// CheckSuccessor returns a *BehindError if m cannot be a later state of the cluster than c. Acting on such
// a map could make a stale replica the primary, which would then overwrite acknowledged data.
func (c Copy) CheckSuccessor(m *clustermap.OSDMap) error {
	if c.OSD == nil {
		return nil
	}
	seen := c.OSD.Seen()
	for _, id := range m.ChangesSince(c.OSD).PGs {
		inPG := seen
		inPG.PG = id
		inPG.Interval = c.OSD.PGs[id].Interval
		if m.Lacks(inPG) {
			return &BehindError{Lacks: inPG, have: m, saved: c.OSD}
		}
	}
	if m.Lacks(seen) {
		return &BehindError{Lacks: seen, have: m, saved: c.OSD}
	}
	return nil
}
