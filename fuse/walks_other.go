//go:build !amd64

package fuse

var oldWalks []int

var oldChowns []int
