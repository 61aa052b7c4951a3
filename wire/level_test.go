package wire

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"
)

// The next release's form of newItem and newList.
type (
	nextItem struct {
		N     uint32
		Name  string `wire:"optional"`
		Ino   Ino    `wire:"optional"`
		Quota uint64 `wire:"optional,3"`
	}
	nextList struct {
		Items []nextItem
		More  bool `wire:"optional"`
	}
)

func (*nextList) WireType() Type { return 0 }

func TestEachLevelGetsTheFieldsItKnows(t *testing.T) {
	sent := &nextList{Items: []nextItem{{N: 1, Name: "a", Quota: 9}}, More: true}
	for level, c := range map[Level]struct{ got, want Message }{
		1: {&oldList{}, &oldList{Items: []oldItem{{1}}}},
		2: {&newList{}, &newList{Items: []newItem{{N: 1, Name: "a"}}, More: true}},
		3: {&nextList{}, sent},
	} {
		common := LevelOfFeatures(Level(3).Features() & level.Features())
		if err := Unmarshal(AppendFor(nil, sent, common), c.got); err != nil || !reflect.DeepEqual(c.got, c.want) {
			t.Errorf("level %d decoded %+v, %v, want %+v", level, c.got, err, c.want)
		}
		if got := LevelOfFields(c.want); got != level {
			t.Errorf("LevelOfFields(%+v) = %d, want %d", c.want, got, level)
		}
	}
}

// describe prints the layout of s as a program of the given level knows it.
func describe(s *shape, level Level) string {
	text := s.gokind.String()
	if s.elem != nil {
		text += "(" + describe(s.elem, level) + ")"
	}
	for i, f := range s.fields {
		if s.levels[i] <= level {
			text += "{" + describe(f, level) + "}"
		}
	}
	return text
}

// releasedLayouts holds a digest of all message layouts for each released level.
var releasedLayouts = map[Level]string{
	Level1: "6f2edbc30480a4b9",
	Level2: "f81a7f032aa1d324",
	Level3: "62af2aada33c302d",
	Level4: "f9faf379a13d15a1",
	Level5: "4b092241c9a140ad",
	Level6: "17c1db8406dd7efc",
}

func TestReleasedLevelsAreFrozen(t *testing.T) {
	for level := Level1; level <= CurrentLevel; level++ {
		var layouts []byte
		for _, typ := range slices.Sorted(maps.Keys(registry)) {
			m := registry[typ].make()
			s := shapeOf(reflect.TypeOf(m).Elem())
			if describe(s, CurrentLevel) != describe(s, Level(allFields)) {
				t.Fatalf("%v has a field above CurrentLevel, which would never be sent", typ)
			}
			if typ.Level() <= level {
				layouts = fmt.Appendln(layouts, uint16(typ), versionOf(m), describe(s, level))
			}
		}
		got := fmt.Sprintf("%.8x", sha256.Sum256(layouts))
		t.Logf("level %d: %s", level, got)
		if want, released := releasedLayouts[level]; (released || level < CurrentLevel) && got != want {
			t.Errorf("the messages of released level %d changed: add fields and types at a new level", level)
		}
	}
}
