package mon

import "github.com/capstan-fs/capstan/wire"

// EOPNOTSUPP refuses a change that some monitor could not read.
const EOPNOTSUPP = 95

// lastKinds holds the highest change kind of each level below wire.CurrentLevel.
var lastKinds = [wire.CurrentLevel]byte{
	wire.Level1: 27, wire.Level2: 43, wire.Level3: 61, wire.Level4: 62, wire.Level5: 63, wire.Level6: 63,
}

// LevelOf returns the protocol level that a monitor needs to read c.
func LevelOf(c Change) wire.Level {
	level := wire.LevelOfFields(c)
	for kind := kindOf(c); level < wire.CurrentLevel && kind > lastKinds[level]; {
		level++
	}
	return level
}

// Requires reports whether every monitor must have at least the given level to hold s.
func (s State) Requires(level wire.Level) bool { return level <= max(s.Level, wire.Level1) }
