package fileio

import "testing"

func TestChooseTruncateWay(t *testing.T) {
	// Each case begins with an idle file that this client writes alone, and that the request extends.
	sole := truncateFacts{sizeOnly: true, plainMode: true, noPrivileges: true, soleWriter: true, mayBuffer: true,
		async: true, idle: true, oneStep: true}
	mapped := sole
	mapped.idle, mapped.baseless = false, true
	unchanged := func(*truncateFacts) {}
	for _, c := range []struct {
		name       string
		file       truncateFacts
		change     func(*truncateFacts)
		from, want truncateWay
	}{
		{"grows", sole, unchanged, growAsWrite, resizeInCache},
		{"loses stored data", sole, func(f *truncateFacts) { f.shrinks = true }, growAsWrite, askRank},
		{"loses buffered data", sole, func(f *truncateFacts) { f.shrinks, f.onlyBuffered = true, true }, growAsWrite, resizeInCache},
		{"loses data that precedes a request", sole, func(f *truncateFacts) { f.shrinks, f.onlyBuffered, f.oneStep = true, true, false },
			growAsWrite, askRank},
		{"with a chmod", sole, func(f *truncateFacts) { f.sizeOnly = false }, growAsWrite, askRank},
		{"is setuid", sole, func(f *truncateFacts) { f.plainMode = false }, growAsWrite, askRank},
		{"has file capabilities", sole, func(f *truncateFacts) { f.noPrivileges = false }, growAsWrite, askRank},
		{"on a synchronous mount", sole, func(f *truncateFacts) { f.async = false }, growAsWrite, askRank},
		{"without Fb", sole, func(f *truncateFacts) { f.mayBuffer = false }, growAsWrite, askRank},
		{"beside a read", sole, func(f *truncateFacts) { f.idle = false }, growAsWrite, askRank},
		{"after its caps were given up", sole, unchanged, answerEarly, askRank},

		{"mapped, grows", mapped, unchanged, growAsWrite, growAsWrite},
		{"mapped, on a synchronous mount", mapped, func(f *truncateFacts) { f.async = false }, growAsWrite, growAsWrite},
		{"mapped, with bases", mapped, func(f *truncateFacts) { f.baseless = false }, growAsWrite, askRank},
		{"mapped, shared", mapped, func(f *truncateFacts) { f.soleWriter = false }, growAsWrite, askRank},
		{"mapped, is setuid", mapped, func(f *truncateFacts) { f.plainMode = false }, growAsWrite, askRank},
		{"mapped, O_TRUNC", mapped, unchanged, resizeInCache, askRank},
		{"mapped, shrinks to 0", mapped, func(f *truncateFacts) { f.shrinks = true }, growAsWrite, askRank},
		{"mapped, keeps data", mapped, func(f *truncateFacts) { f.shrinks, f.pagesMustGo = true, true }, answerEarly, answerEarly},
	} {
		c.change(&c.file)
		if got := chooseTruncateWay(c.file, c.from); got != c.want {
			t.Errorf("%s: way %d, want %d", c.name, got, c.want)
		}
	}
}
