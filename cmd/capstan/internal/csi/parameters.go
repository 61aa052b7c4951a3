package csi

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/wire"
)

const (
	defaultMode = 0o777 // as an emptyDir: pods of any user can write
	maxOwnerID  = math.MaxUint32 - 1

	// kubernetesPrefix begins the parameters that the sidecars add or use themselves.
	kubernetesPrefix = "csi.storage.k8s.io/"
)

// parameter is one of a StorageClass.
type parameter struct {
	mutable bool   // a VolumeAttributesClass may have it too
	want    string // completes "must be"
	set     func(s *volume.Spec, text string) (valid bool)
}

var parameters = map[string]parameter{
	"maxBytesPerSecond": {true, "a size such as 100Mi, up to 2^50",
		numeric(units.Bytes, 0, wire.MaxRate, func(s *volume.Spec, n uint64) { s.BytesPerSecond = &n })},
	"maxOpsPerSecond": {true, "a number of operations, up to 2^50",
		numeric(units.Count, 0, wire.MaxRate, func(s *volume.Spec, n uint64) { s.OpsPerSecond = &n })},
	"maxFiles": {true, "a number of files",
		numeric(units.Count, 0, math.MaxInt64, func(s *volume.Spec, n uint64) { s.MaxFiles = &n })},
	"pool": {true, "the name of a data pool", setPool},
	"stripeUnit": {true, "a size from 64Ki to 64Mi",
		numeric(units.Bytes, wire.MinStripeUnit, wire.MaxObjectBytes, func(s *volume.Spec, n uint64) { s.Layout.StripeUnit = uint32(n) })},
	"stripeCount": {true, "a number from 1 to 1024",
		numeric(inBase(10), 1, wire.MaxStripeCount, func(s *volume.Spec, n uint64) { s.Layout.StripeCount = uint32(n) })},
	"objectSize": {true, "a size from 64Ki to 64Mi",
		numeric(units.Bytes, wire.MinStripeUnit, wire.MaxObjectBytes, func(s *volume.Spec, n uint64) { s.Layout.ObjectSize = uint32(n) })},
	"mode": {false, "an octal mode such as 0770",
		numeric(inBase(8), 1, 0o7777, func(s *volume.Spec, n uint64) { s.Mode = uint32(n) })},
	"uid": {false, "a numeric user id",
		numeric(inBase(10), 0, maxOwnerID, func(s *volume.Spec, n uint64) { s.UID = uint32(n) })},
	"gid": {false, "a numeric group id",
		numeric(inBase(10), 0, maxOwnerID, func(s *volume.Spec, n uint64) { s.GID = uint32(n) })},
}

func setPool(s *volume.Spec, name string) bool {
	s.Layout.Pool = name
	return name != ""
}

func inBase(base int) func(string) (uint64, error) {
	return func(text string) (uint64, error) { return strconv.ParseUint(text, base, 64) }
}

func numeric(parse func(string) (uint64, error), least, most uint64, set func(*volume.Spec, uint64)) func(*volume.Spec, string) bool {
	return func(s *volume.Spec, text string) bool {
		n, err := parse(text)
		if err != nil || n < least || n > most {
			return false
		}
		set(s, n)
		return true
	}
}

// parseParameters reads those of a StorageClass, and then those of a VolumeAttributesClass, which win.
func parseParameters(ofClass, mutable map[string]string) (volume.Spec, error) {
	s := volume.Spec{Mode: defaultMode}
	if err := applyParameters(&s, "StorageClass", parameters, ofClass); err != nil {
		return s, err
	}
	known := maps.Clone(parameters)
	maps.DeleteFunc(known, func(_ string, p parameter) bool { return !p.mutable })
	err := applyParameters(&s, "VolumeAttributesClass", known, mutable)
	return s, err
}

func applyParameters(s *volume.Spec, class string, known map[string]parameter, given map[string]string) error {
	for _, key := range slices.Sorted(maps.Keys(given)) {
		p, isKnown := known[key]
		switch {
		case strings.HasPrefix(key, kubernetesPrefix):
		case !isKnown:
			return invalid("unknown %s parameter %q: Capstan has %s", class, key, strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		case !p.set(s, given[key]):
			return invalid("%s parameter %s is %q, but must be %s", class, key, given[key], p.want)
		}
	}
	return nil
}
