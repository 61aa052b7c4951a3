package layout

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/layoutxattr"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Fields are the parts of a layout that have an xattr of their own.
var Fields = []string{"stripe_unit", "stripe_count", "object_size", "pool", "pool_name", "pool_id", "pool_namespace", JSON}

// JSON is the only field that also shows an inherited layout.
const JSON = layoutxattr.JSON

// Effective returns the layout of a file, or that of new files in a directory.
func (p *Policy) Effective(in *cache.Inode) wire.Layout {
	if !in.IsDir() {
		return in.Rec.Layout()
	}
	l, _ := p.Inherited(in)
	return l
}

// Show returns a field of the layout of in, or all of it for "". It returns "" if there is none.
func (p *Policy) Show(in *cache.Inode, field string) string {
	l, own := p.Effective(in), in.Rec.Layout().ObjectSize != 0
	if !own && field != JSON && in.Ino() != wire.RootIno {
		return ""
	}
	inheritance := layoutxattr.Default
	if own {
		inheritance = layoutxattr.Set
	} else if val, _ := p.Ancestors.Nearest(in, record.LayoutXattr); val != nil {
		inheritance = layoutxattr.Inherited
	}
	return layoutxattr.Show(l, p.PoolName(l.Pool), inheritance, field)
}

// PoolName returns the number of a pool that has no name.
func (p *Policy) PoolName(id uint32) string {
	if m := p.Env.OSDMap; m != nil && m.Pools[id].Name != "" {
		return m.Pools[id].Name
	}
	return fmt.Sprint(id)
}

// poolID returns 0 for an unknown name.
func (p *Policy) poolID(name string) uint32 {
	if m := p.Env.OSDMap; m != nil {
		for id, pool := range m.Pools {
			if pool.Name == name {
				return id
			}
		}
	}
	return 0
}

// Parse applies the value of a field to l, and reports whether it is well formed. The caller
// checks the resulting sizes and pool.
func (p *Policy) Parse(l *wire.Layout, field, value string) bool {
	value = strings.TrimRight(value, "\x00\n")
	switch field {
	case "":
		pairs := strings.Fields(value)
		for _, pair := range pairs {
			if key, val, ok := strings.Cut(pair, "="); !ok || !p.parseField(l, key, val) {
				return false
			}
		}
		return len(pairs) > 0
	case JSON:
		var doc layoutxattr.Document
		err := json.Unmarshal([]byte(value), &doc)
		if doc.PoolName != "" {
			doc.PoolID = p.poolID(doc.PoolName)
		}
		*l = wire.Layout{Pool: doc.PoolID, ObjectSize: doc.ObjectSize, StripeUnit: doc.StripeUnit, StripeCount: doc.StripeCount}
		return err == nil && doc.Namespace == ""
	}
	return p.parseField(l, field, value)
}

func (p *Policy) parseField(l *wire.Layout, field, value string) bool {
	parse := units.Count
	switch field {
	case "object_size", "stripe_unit":
		parse = units.Bytes
	case "pool":
		parse = func(id string) (uint64, error) { return strconv.ParseUint(id, 10, 32) } // 1k is a name
	}
	n, err := parse(value)
	switch target := layoutxattr.Number(l, field); {
	case field == "pool_name" || field == "pool" && err != nil:
		l.Pool = p.poolID(value)
		return true
	case target != nil && err == nil && n <= math.MaxUint32:
		*target = uint32(n)
		return true
	}
	return field == "pool_namespace" && value == "" // pools have no namespaces
}
