// Package ino32 folds inode numbers and directory offsets into 31 bits, for programs that were built without
// large-file support. Their stat and readdir fail with EOVERFLOW on anything larger.
package ino32

const (
	// Limit is above every folded value.
	Limit = 1 << 31
	// Numbers below unfolded stay as they are, so that the root is inode 1.
	unfolded = 1 << 16
	// modulus is a prime, so two numbers fold to the same only if they lie a multiple of it apart.
	modulus = 2_147_418_083
)

// Fold returns the folded form of an inode number.
func Fold(ino uint64) uint64 {
	if ino < unfolded {
		return ino
	}
	return unfolded + ino%modulus
}
