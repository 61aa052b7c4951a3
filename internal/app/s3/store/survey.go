package store

import (
	"errors"
	"time"

	"github.com/capstan-fs/capstan/internal/app/s3/registry"
)

// UploadCounts describe the unfinished multipart uploads of all users.
type UploadCounts struct {
	Unfinished uint64 `json:"unfinished"`
	Overdue    int    `json:"overdue"` // among those that were read: a gateway should have removed them
	Partial    bool   `json:"-"`       // not all were read
}

// CountUploads changes nothing. It reads at most limit records, of at most as many users.
func CountUploads(r *registry.Registry, now time.Time, limit int) (n UploadCounts, _ error) {
	const grace = 24 * time.Hour
	users, err := registry.NewTable[UploadInfo](r, uploadsTable).Names()
	if err != nil {
		return n, err
	}
	n.Partial = len(users) > limit
	for _, uid := range users[:min(len(users), limit)] {
		uploads := registry.NewTable[UploadInfo](r, uploadsTable, uid)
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
			if err != nil && !errors.Is(err, registry.ErrNotFound) {
				return n, err
			}
			if err == nil && now.Sub(info.Initiated) > UploadLifetime+grace {
				n.Overdue++
			}
		}
	}
	return n, nil
}
