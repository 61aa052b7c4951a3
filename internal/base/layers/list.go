package layers

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// List answers ObjLayers. A snapshot without layers in the PG costs at most one seek.
func List(s Store, op *wire.ObjOp, pgNum uint32) ([]wire.ObjResult, error) {
	listing, limit := wire.LayerListing{PGNum: pgNum}, int(min(max(op.Max, 1), wire.MaxListed))
	next := "" // the first name after the last prefix that was sought
	for _, prefix := range op.Keys[:min(len(op.Keys), wire.MaxSwept)] {
		after := max(prefix, op.From)
		if next <= after {
			names := s.List(after, 1)
			if len(names) == 0 {
				break
			}
			next = names[0]
		}
		if !strings.HasPrefix(next, prefix) {
			continue
		}
		for _, name := range s.List(after, limit-len(listing.Layers)) {
			if !strings.HasPrefix(name, prefix) {
				break
			}
			l, err := describe(s, name)
			if err != nil {
				return nil, err
			}
			listing.Layers = append(listing.Layers, l)
		}
		if listing.More = len(listing.Layers) == limit; listing.More {
			break
		}
	}
	data, err := wire.Append(nil, &listing)
	return []wire.ObjResult{{Data: data, DataLen: uint32(len(data))}}, err
}

func describe(s Store, name string) (wire.ListedLayer, error) {
	id, object := wire.ParseLayer(name)
	h, err := HeadOf(s, object)
	var l layer
	if slices.Contains(h.Layers, id) { // otherwise it may lack its record
		l, err = layerOf(s, name)
	}
	_, bytes, _ := s.Stat(name)
	if h.Removed && h.newest() == id {
		_, inHead, _ := s.Stat(object)
		bytes += inHead
	}
	return wire.ListedLayer{Snap: id, Object: object, Roots: l.Roots, Bytes: bytes}, err
}
