//go:build !amd64

package thread

var oldWalks []int

var oldChowns []int

var oldChanges []int
