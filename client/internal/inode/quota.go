package inode

import "github.com/capstan-fs/capstan/wire"

// Quota places an inode in a realm.
type Quota struct {
	realm         wire.Ino
	gen           uint32
	unlinked      bool
	inUse, asking bool
}

// Realm is that of wire.InodeStat: the first directory from the inode upwards that may have a quota.
func (q *Quota) Realm() wire.Ino { return q.realm }

// Gen is the Table's QuotaGen under which that was learned.
func (q *Quota) Gen() uint32 { return q.gen }

// Unlinked reports whether the inode has no name. It stays in the realm of its last one.
func (q *Quota) Unlinked() bool { return q.unlinked }

func (q *Quota) merge(realm wire.Ino, gen uint32) {
	q.gen = gen
	q.unlinked = realm == wire.RealmUnlinked
	if !q.unlinked {
		q.realm = realm
	}
}

// Confirm records that the rank was asked for the realm under a generation.
func (q *Quota) Confirm(gen uint32) { q.gen = max(q.gen, gen) }

// Inherit gives an inode the place of the directory in which a predicted request has put its name.
func (q *Quota) Inherit(dir *Quota) { *q = *dir }

// Assume places an inode whose realm no rank's message names: a file made without a name, or one
// that the mount's previous process knew.
func (q *Quota) Assume(realm wire.Ino) { q.realm = realm }

// Unlink records the predicted loss of the last name.
func (q *Quota) Unlink() { q.unlinked = true }

// InUse is the kernel's last answer to whether it uses the unlinked inode.
func (q *Quota) InUse() bool { return q.inUse }

// Asking reports whether its next answer is awaited.
func (q *Quota) Asking() bool { return q.asking }

// AskKernel precedes that question. The last answer holds until KernelAnswered.
func (q *Quota) AskKernel() { q.asking = true }

// KernelAnswered takes the answer.
func (q *Quota) KernelAnswered(inUse bool) {
	q.inUse = inUse
	q.asking = false
}
