// Package confine holds the rules for a key that has a path, is read-only or squashes root. It knows
// requests and attributes, and nothing of the cache: the rank finds out where an inode lies (Scope)
// and asks the session's Policy. A session of an unrestricted key has no Policy.
package confine
