// Package layoutxattr formats the values of CephFS's layout xattrs, for live inodes and for snapshots.
package layoutxattr

import (
	"encoding/json"
	"fmt"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/wire"
)

// JSON is the only field that also shows an inherited layout.
const JSON = "json"

// Where a layout comes from.
const (
	Default   = "@default"
	Inherited = "@inherited"
	Set       = "@set"
)

// Document is the value of that field.
type Document struct {
	StripeUnit  uint32 `json:"stripe_unit"`
	StripeCount uint32 `json:"stripe_count"`
	ObjectSize  uint32 `json:"object_size"`
	PoolName    string `json:"pool_name"`
	PoolID      uint32 `json:"pool_id"`
	Namespace   string `json:"pool_namespace"`
	Inheritance string `json:"inheritance"`
}

// Show returns a field of a layout, or all of it for "". It returns "" for a field without a value.
func Show(l wire.Layout, pool, inheritance, field string) string {
	switch field {
	case "":
		return fmt.Sprintf("stripe_unit=%d stripe_count=%d object_size=%d pool=%s",
			l.StripeUnit, l.StripeCount, l.ObjectSize, pool)
	case "pool", "pool_name":
		return pool
	case JSON:
		text, err := json.Marshal(Document{l.StripeUnit, l.StripeCount, l.ObjectSize, pool, l.Pool, "", inheritance})
		must.NoErr(err, "encode a layout")
		return string(text)
	}
	if n := Number(&l, field); n != nil {
		return fmt.Sprint(*n)
	}
	return ""
}

// Number returns the part of a layout that a field names, or nil.
func Number(l *wire.Layout, field string) *uint32 {
	switch field {
	case "stripe_unit":
		return &l.StripeUnit
	case "stripe_count":
		return &l.StripeCount
	case "object_size":
		return &l.ObjectSize
	case "pool", "pool_id":
		return &l.Pool
	}
	return nil
}
