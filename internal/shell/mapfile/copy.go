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

// CheckSuccessor fails if m cannot be a later state of the cluster than c. Acting on such a map
// could make a stale replica the primary, which would then overwrite acknowledged data.
func (c Copy) CheckSuccessor(m *clustermap.OSDMap) error {
	if c.OSD == nil {
		return nil
	}
	behind := m.Epoch < c.OSD.Epoch
	for _, id := range m.ChangesSince(c.OSD).PGs {
		behind = behind || m.PGs[id].Interval < c.OSD.PGs[id].Interval && !m.PoolGone(id.Pool)
	}
	if !behind {
		return nil
	}
	return fmt.Errorf("the monitors' map (epoch %d) lacks changes that this OSD has seen (epoch %d): "+
		"they run on an old or empty store; stop them and use `capstan mon restore`", m.Epoch, c.OSD.Epoch)
}
