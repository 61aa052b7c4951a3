// Package dirquota defines the virtual xattrs of a directory's own quota that package wire does not.
package dirquota

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

// The soft limits. Each needs the hard limit of its kind, and is removed with that.
const (
	SoftBytesXattr = wire.QuotaXattrs + "soft_bytes"
	SoftFilesXattr = wire.QuotaXattrs + "soft_files"
)

// Summary is the value of wire.QuotaDirXattr.
type Summary struct {
	Used, Hard      wire.QuotaAmount
	Path            string
	Soft, OverSince wire.QuotaAmount // as in wire.OwnerQuota
	GraceSec        uint64
}

// String leaves the fields after the path out unless there is a soft limit.
func (s Summary) String() string {
	text := fmt.Sprintf("%d %d %d %d %q", s.Used.Bytes, s.Used.Files, s.Hard.Bytes, s.Hard.Files, s.Path)
	if s.Soft.IsZero() {
		return text
	}
	return text + fmt.Sprintf(" %d %d %d %d %d", s.Soft.Bytes, s.Soft.Files, s.OverSince.Bytes, s.OverSince.Files, s.GraceSec)
}

// Parse is the reverse of String.
func Parse(text string) (s Summary, err error) {
	r := strings.NewReader(text)
	_, err = fmt.Fscanf(r, "%d %d %d %d %q", &s.Used.Bytes, &s.Used.Files, &s.Hard.Bytes, &s.Hard.Files, &s.Path)
	if err == nil && r.Len() > 0 {
		_, err = fmt.Fscan(r, &s.Soft.Bytes, &s.Soft.Files, &s.OverSince.Bytes, &s.OverSince.Files, &s.GraceSec)
	}
	if err != nil {
		return Summary{}, fmt.Errorf("the summary of a quota, %q: %w", text, err)
	}
	return s, nil
}

// Amounts returns the bytes and the files as reports show them.
func (s Summary) Amounts() (bytes, files userxattr.Amount) {
	return userxattr.AmountOf(s.Used.Bytes, s.Hard.Bytes, s.Soft.Bytes, s.OverSince.Bytes, s.GraceSec),
		userxattr.AmountOf(s.Used.Files, s.Hard.Files, s.Soft.Files, s.OverSince.Files, s.GraceSec)
}
