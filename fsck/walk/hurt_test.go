package walk

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestAnUncheckedObjectIsAskedAboutButNotCalledDamaged(t *testing.T) {
	for name, c := range map[string]struct {
		listed  wire.PGObject
		cause   Cause
		certain bool
	}{
		"unchecked":         {wire.PGObject{Unchecked: true}, CauseShardsLost, false},
		"also revived":      {wire.PGObject{Unchecked: true, Damage: wire.DamageGivenUp}, CauseShardsLost, false},
		"also marked":       {wire.PGObject{Unchecked: true, Damage: wire.DamageGivenUp, Lost: true}, CausePGLost, true},
		"also a bad block":  {wire.PGObject{Unchecked: true, Damage: wire.DamageChecksum}, CauseChecksum, true},
		"revived and whole": {wire.PGObject{Damage: wire.DamageGivenUp}, CausePGLost, false},
	} {
		id := wire.DataObject(2, 0x1000, 0)
		c.listed.Name = id.Name
		s := &survey{live: &live{}, objects: map[wire.Ino]map[wire.ObjectID]*hurtObject{}}
		s.takeObjects(id.Pool, []wire.PGObject{c.listed})
		if got := s.objects[0x1000][id]; got == nil || got.cause != c.cause || got.certain != c.certain {
			t.Errorf("%s: the survey has %+v", name, got)
		}
	}
}
