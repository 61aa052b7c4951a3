package wire

// Fragments of a large directory that are with other ranks (docs/internals/ranks.md). A fragment is a directory of its own
// with a number that no user sees. The rank that has the directory tells clients, in a Redirect, where the names of a
// part of it are; they name the fragment in place of the directory there, and go on showing the directory.

// NameCookie is where a name stands in a listing of its directory, as far as nobody else has that place: FNV-1a, 62
// bits, above the numbers that readdir gives "." and "..". Which fragment a name belongs to follows from it.
func NameCookie(name string) uint64 {
	h := uint64(14695981039346656037)
	for i := 0; i < len(name); i++ {
		h = (h ^ uint64(name[i])) * 1099511628211
	}
	h ^= h >> 29 // FNV leaves the last characters in the low bits: spread them
	h *= 0xbf58476d1ce4e5b9
	h ^= h >> 32
	return max(h&MaxCookie, 3)
}

// MaxCookie is the highest that a name can have.
const MaxCookie uint64 = 1<<62 - 1

// Frag is a part of a directory that a rank has as directory Ino: the names whose cookies are in [From, To).
type Frag struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	From, To uint64
}

// Has reports whether a name with this cookie belongs to the fragment.
func (f *Frag) Has(cookie uint64) bool { return f.From <= cookie && cookie < f.To }
