package keyring

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/ordset"
	"github.com/capstan-fs/capstan/wire"
)

// table holds the keys of a ring in each order in which they are looked up. It is an immutable value
// whose versions share their trees, so a change of one key does not visit the others.
type table struct {
	byID     ordset.Set[*Key, idOrder]
	byName   ordset.Set[*Key, nameOrder]
	byPublic ordset.Set[*Key, publicOrder]
	byPath   ordset.Set[*Key, pathOrder]

	all, daemons idSet
}

type (
	idSet = ordset.Set[wire.KeyID, ascending]

	ascending   struct{}
	idOrder     struct{}
	nameOrder   struct{}
	publicOrder struct{}
	pathOrder   struct{}
)

func (ascending) Compare(a, b wire.KeyID) int { return cmp.Compare(a, b) }

func (idOrder) Compare(a, b *Key) int { return cmp.Compare(a.Identity.Key, b.Identity.Key) }

func (nameOrder) Compare(a, b *Key) int {
	return cmp.Or(strings.Compare(a.Identity.Name, b.Identity.Name), idOrder{}.Compare(a, b))
}

func (publicOrder) Compare(a, b *Key) int {
	return cmp.Or(bytes.Compare(a.Public, b.Public), idOrder{}.Compare(a, b))
}

func (pathOrder) Compare(a, b *Key) int {
	return cmp.Or(strings.Compare(a.Identity.Path, b.Identity.Path), idOrder{}.Compare(a, b))
}

func sortedSet[T any, O ordset.Order[T]](values []T) ordset.Set[T, O] {
	var order O
	slices.SortFunc(values, order.Compare)
	return ordset.OfSorted[T, O](values)
}

func tableOf(list []Key) table {
	var keys []*Key
	var all, daemons []wire.KeyID
	for _, k := range list {
		keys = append(keys, &k)
		all = append(all, k.Identity.Key)
		if k.Identity.Role == wire.RoleDaemon {
			daemons = append(daemons, k.Identity.Key)
		}
	}
	return table{
		byID:     sortedSet[*Key, idOrder](keys),
		byName:   sortedSet[*Key, nameOrder](keys),
		byPublic: sortedSet[*Key, publicOrder](keys),
		byPath:   sortedSet[*Key, pathOrder](keys),
		all:      sortedSet[wire.KeyID, ascending](all),
		daemons:  sortedSet[wire.KeyID, ascending](daemons),
	}
}

// put adds a key, or replaces the key with its id.
func (t *table) put(k Key) {
	t.remove(k.Identity.Key)
	t.byID = t.byID.With(&k)
	t.byName = t.byName.With(&k)
	t.byPublic = t.byPublic.With(&k)
	t.byPath = t.byPath.With(&k)
	t.all = t.all.With(k.Identity.Key)
	if k.Identity.Role == wire.RoleDaemon {
		t.daemons = t.daemons.With(k.Identity.Key)
	}
}

func (t *table) remove(id wire.KeyID) {
	k, found := t.byID.Find(&Key{Identity: wire.Identity{Key: id}})
	if !found {
		return
	}
	t.byID = t.byID.Without(k)
	t.byName = t.byName.Without(k)
	t.byPublic = t.byPublic.Without(k)
	t.byPath = t.byPath.Without(k)
	t.all = t.all.Without(id)
	t.daemons = t.daemons.Without(id)
}

// while yields copies of the first keys, as long as they match.
func while(keys iter.Seq[*Key], match func(*Key) bool) iter.Seq[Key] {
	return func(yield func(Key) bool) {
		for k := range keys {
			if !match(k) || !yield(*k) {
				return
			}
		}
	}
}

func first(keys iter.Seq[Key]) (Key, bool) {
	for k := range keys {
		return k, true
	}
	return Key{}, false
}

// Len is the number of keys.
func (r *Ring) Len() int { return r.keys.byID.Len() }

// Keys yields all keys by ascending id.
func (r *Ring) Keys() iter.Seq[Key] {
	return while(r.keys.byID.All(), func(*Key) bool { return true })
}

// ByID finds a key.
func (r *Ring) ByID(id wire.KeyID) (Key, bool) {
	if k, found := r.keys.byID.Find(&Key{Identity: wire.Identity{Key: id}}); found {
		return *k, true
	}
	return Key{}, false
}

// ByName finds a key.
func (r *Ring) ByName(name string) (Key, bool) {
	from := r.keys.byName.From(&Key{Identity: wire.Identity{Name: name}})
	return first(while(from, func(k *Key) bool { return k.Identity.Name == name }))
}

// ByPublic finds a key.
func (r *Ring) ByPublic(public []byte) (Key, bool) {
	from := r.keys.byPublic.From(&Key{Public: public})
	return first(while(from, func(k *Key) bool { return bytes.Equal(k.Public, public) }))
}

// Named yields, by name, the keys whose names have a prefix and follow after.
func (r *Ring) Named(prefix, after string) iter.Seq[Key] {
	from := r.keys.byName.From(&Key{Identity: wire.Identity{Name: max(prefix, after+"\x00")}})
	return while(from, func(k *Key) bool { return strings.HasPrefix(k.Identity.Name, prefix) })
}

// Below lists the keys whose path is dir or lies in it.
func (r *Ring) Below(dir string) []Key {
	from := func(path string) iter.Seq[*Key] { return r.keys.byPath.From(&Key{Identity: wire.Identity{Path: path}}) }
	keys := slices.Collect(while(from(dir), func(k *Key) bool { return k.Identity.Path == dir }))
	return slices.AppendSeq(keys, while(from(dir+"/"), func(k *Key) bool { return strings.HasPrefix(k.Identity.Path, dir+"/") }))
}

// FreeName returns name, with a number appended if a key has that name.
func (r *Ring) FreeName(name string) string {
	for n, free := 2, name; ; n++ {
		if _, taken := r.ByName(free); !taken {
			return free
		}
		free = fmt.Sprintf("%s-%d", name, n)
	}
}
