package cache

import "github.com/capstan-fs/capstan/wire"

// Cookie returns the cookie that a name gets unless another name has it.
func Cookie(name string) uint64 {
	if n, ok := FragNumber(name); ok {
		return FragCookie | n<<FragShift
	}
	return wire.NameCookie(name)
}

// chooseCookie keeps the cookie of dn if no cached name has it.
func (dn *Dentry) chooseCookie() {
	if dn.cookie != 0 && !dn.cookieTaken() {
		return
	}
	dn.cookie = Cookie(dn.name)
	if dn.cookieTaken() {
		dn.nextCookie()
	}
}

// nextCookie probes for a free cookie within the smallest fragment.
func (dn *Dentry) nextCookie() {
	const low = 1<<FragShift - 1
	for taken := true; taken; taken = dn.cookieTaken() {
		dn.cookie = max(dn.cookie&^low|(dn.cookie+1)&low, 3)
	}
}

func (dn *Dentry) cookieTaken() bool {
	source := dn.dir.Whole().source
	return dn.dir.order.Has(dn) || source != nil && source.order.Has(dn)
}

// resolveCookie prepares a dentry that was read or replayed for its dirfrag. A name that is created
// in an incomplete dirfrag can get the cookie of an uncached one. Listings need a complete dirfrag,
// so none has shown the newer name yet, and that one gets another cookie. The result is the dentry
// that must be written for this, or nil.
func (dn *Dentry) resolveCookie() *Dentry {
	other, taken := dn.dir.order.Get(dn)
	switch {
	case !taken:
		return nil
	case other.version < dn.version || other.isBare():
		dn.nextCookie()
		return dn
	}
	dn.dir.remove(other)
	other.nextCookie()
	dn.dir.insert(other)
	return other
}
