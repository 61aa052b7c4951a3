package volume

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/layoutxattr"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// Layout is that of a volume's new files. In a request, a zero field keeps the present value.
type Layout struct {
	Pool        string `json:"pool"`
	StripeUnit  uint32 `json:"stripe_unit"`
	StripeCount uint32 `json:"stripe_count"`
	ObjectSize  uint32 `json:"object_size"`
}

// or fills in the zero fields.
func (l Layout) or(other Layout) Layout {
	return Layout{Pool: cmp.Or(l.Pool, other.Pool), StripeUnit: cmp.Or(l.StripeUnit, other.StripeUnit),
		StripeCount: cmp.Or(l.StripeCount, other.StripeCount), ObjectSize: cmp.Or(l.ObjectSize, other.ObjectSize)}
}

// AcceptsLayout reports whether an existing volume has the layout that s asks for.
func (s Spec) AcceptsLayout(v Info) bool { return s.Layout.or(v.Layout) == v.Layout }

// layoutOf also reports whether the directory has it of its own.
func (t *tree) layoutOf(dir wire.Ino) (_ Layout, own bool, _ error) {
	text, err := t.Getxattr(t.caller(), dir, wire.DirLayoutXattr+"."+layoutxattr.JSON)
	var doc layoutxattr.Document
	if err == nil {
		err = json.Unmarshal(text, &doc)
	}
	if err != nil {
		return Layout{}, false, fmt.Errorf("read its layout: %w", err)
	}
	l := Layout{Pool: doc.PoolName, StripeUnit: doc.StripeUnit, StripeCount: doc.StripeCount, ObjectSize: doc.ObjectSize}
	return l, doc.Inheritance == layoutxattr.Set, nil
}

// layoutValue checks what want would make of a directory's layout, and returns it for setLayout. A rank
// would only say EINVAL.
func (t *tree) layoutValue(dir wire.Ino, want Layout) (string, error) {
	if want == (Layout{}) {
		return "", nil
	}
	have, _, err := t.layoutOf(dir)
	if err != nil {
		return "", err
	}
	if have.StripeUnit == have.ObjectSize { // a unit that nobody chose follows the object size
		have.StripeUnit = cmp.Or(want.ObjectSize, have.ObjectSize)
	}
	want = want.or(have)
	l := wire.Layout{StripeUnit: want.StripeUnit, StripeCount: want.StripeCount, ObjectSize: want.ObjectSize}
	if !l.Valid() {
		return "", fmt.Errorf("%w layout of %d stripes of %d bytes in objects of %d: use up to %d stripes, a multiple of %d "+
			"for the unit, and a multiple of that up to %d for the object size", ErrInvalid, l.StripeCount, l.StripeUnit, l.ObjectSize,
			wire.MaxStripeCount, wire.MinStripeUnit, wire.MaxObjectBytes)
	}
	pool, err := t.dataPool(want.Pool)
	return layoutxattr.Show(l, fmt.Sprint(pool), layoutxattr.Set, ""), err
}

func (t *tree) setLayout(dir wire.Ino, value string) error {
	if value == "" {
		return nil
	}
	if err := t.Setxattr(t.caller(), dir, wire.DirLayoutXattr, []byte(value), 0); err != nil {
		return fmt.Errorf("set its layout: %w", err)
	}
	return nil
}

func (t *tree) dataPool(name string) (uint32, error) {
	var names []string
	for _, id := range t.mons.FSMap().DataPools() {
		pool := t.mons.OSDMap().Pools[id].Name
		if pool == name {
			return id, nil
		}
		names = append(names, pool)
	}
	return 0, fmt.Errorf("%w pool %.100q: the data pools are %s; `capstan fs add-data-pool` adds one",
		ErrInvalid, name, strings.Join(names, ", "))
}

// PoolCapacity returns what a data pool can still take.
func (m *Manager) PoolCapacity(ctx context.Context, name string) (free uint64, _ error) {
	err := m.withTree(ctx, func(t *tree) error {
		_, err := t.dataPool(name)
		return err
	})
	if err != nil {
		return 0, err
	}
	reply, err := m.env.MonCommand(ctx, "df")
	var pools []mon.PoolUsage
	if err == nil {
		err = json.Unmarshal(reply, &pools)
	}
	if err != nil {
		return 0, fmt.Errorf("ask for the space of pool %s: %w", name, err)
	}
	i := slices.IndexFunc(pools, func(p mon.PoolUsage) bool { return p.Name == name })
	if i < 0 {
		return 0, fmt.Errorf("the monitors report no space for pool %s", name)
	}
	return pools[i].Avail, nil
}
