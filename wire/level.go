package wire

import (
	"math/bits"
	"slices"
)

// Level numbers the releases that extended the protocol. Every message type and every field
// belongs to the level that added it. A connection uses the lower level of its two ends.
type Level uint8

// Protocol levels.
const (
	Level1 Level = 1 + iota // version 0.1.0
	Level2                  // version 0.2.0
	Level3                  // version 0.3.0
	Level4                  // version 0.4.0
	Level5                  // version 0.5.0
	Level6                  // version 0.6.0
	Level7

	// CurrentLevel is the level of this program.
	CurrentLevel = Level7
)

// levelShift is the first bit of Hello.Features that announces levels. There is one bit for each
// level above 1, so the features that two ends have in common give the lower of their levels.
const levelShift = 32

// Features returns the bits of Hello.Features that announce l.
func (l Level) Features() uint64 { return (1<<(l-1) - 1) << levelShift }

// LevelOfFeatures returns the level that the bits of Hello.Features announce.
func LevelOfFeatures(features uint64) Level {
	return Level1 + Level(bits.TrailingZeros64(^(features >> levelShift)))
}

type typeRange struct{ first, last Type }

// releasedTypes lists the message types that each level below CurrentLevel added.
var releasedTypes = [CurrentLevel][]typeRange{
	Level1: {{0x001, 0x004}, {0x100, 0x115}, {0x200, 0x220}, {0x300, 0x318}, {0x400, 0x40a},
		{0x440, 0x443}, {0x460, 0x467}, {0x480, 0x481}, {0x490, 0x491}, {0x4a0, 0x4a1},
		{0x4b0, 0x4b1}, {0x4c0, 0x4c2}},
	Level2: {{0x018, 0x019}, {0x022, 0x022}, {0x120, 0x120}, {0x240, 0x241}, {0x319, 0x31b},
		{0x328, 0x329}, {0x32f, 0x332}, {0x338, 0x339}, {0x4e0, 0x4e2}},
	Level3: {{0x121, 0x121}, {0x128, 0x129}, {0x248, 0x249}, {0x250, 0x254}, {0x4e8, 0x4e8},
		{0x4f0, 0x4f2}},
	Level4: nil, // it added only fields
	Level5: {{0x028, 0x028}, {0x130, 0x131}, {0x31c, 0x31d}, {0x340, 0x342}, {0x348, 0x349},
		{0x4d0, 0x4d2}},
	Level6: {{0x444, 0x444}},
}

// Level returns the level that added t.
func (t Type) Level() Level {
	for level, ranges := range releasedTypes {
		if slices.ContainsFunc(ranges, func(r typeRange) bool { return r.first <= t && t <= r.last }) {
			return Level(level)
		}
	}
	return CurrentLevel
}
