package registry

import (
	"errors"
	"time"
)

const (
	// UploadsTable has a table of unfinished multipart uploads for each user.
	UploadsTable = "uploads"
	// UploadLifetime is how long after its start a gateway removes such an upload (GW6).
	UploadLifetime = 7 * 24 * time.Hour
)

// upload is the part of such a record that is needed here. Package store owns the rest.
type upload struct {
	Initiated time.Time `json:"initiated"`
}

// UploadCounts describe the unfinished multipart uploads of all users.
type UploadCounts struct {
	Unfinished uint64 `json:"unfinished"`
	Overdue    int    `json:"overdue"` // among those that were read: a gateway should have removed them
	Partial    bool   `json:"-"`       // not all were read
}

// CountUploads changes nothing. It reads at most limit records, of at most as many users.
func (r *Registry) CountUploads(now time.Time, limit int) (n UploadCounts, _ error) {
	const grace = 24 * time.Hour
	users, err := NewTable[upload](r, UploadsTable).Names()
	if err != nil {
		return n, err
	}
	n.Partial = len(users) > limit
	for _, uid := range users[:min(len(users), limit)] {
		uploads := NewTable[upload](r, UploadsTable, uid)
		count, err := uploads.Len()
		var names []string
		if err == nil && count > 0 && limit > 0 {
			names, err = uploads.Names()
		}
		if err != nil {
			return n, err
		}
		n.Unfinished += count
		n.Partial = n.Partial || count > uint64(limit)
		names = names[:min(len(names), limit)]
		limit -= len(names)
		for _, name := range names {
			info, err := uploads.Get(name)
			if err != nil && !errors.Is(err, ErrNotFound) {
				return n, err
			}
			if err == nil && now.Sub(info.Initiated) > UploadLifetime+grace {
				n.Overdue++
			}
		}
	}
	return n, nil
}
