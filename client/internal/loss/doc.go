// Package loss is the ledger of a client's losses: the changes that a call had reported as done, and that the
// file system does not have. fsync, close, rename, sync, unmount and `capstan lost` all ask this ledger.
//
// A record outlasts the inode cache, and on a mount also the process. Each of its effects ends only when
// somebody who needs to know has been told:
//
//	effect                                  ends when                                          file
//	a new handle's fsync fails, and so      an fsync of that inode has failed, or the file     fsync.go
//	  does a rename over another file         has been emptied
//	an older file's fsync fails, since its  that fsync has failed, or the author's session     namesakes.go
//	  path may have led to a lost file        has ended
//	a sync fails                            a call has failed for that user, and the           sync.go
//	                                          author's session has ended
//	the author destroys no older file       a handle that was writing has told the author,     stops.go
//	                                          or the author's session has ended
//
// Accepting a loss ends all of them. Handles that were open at the loss count it in their inode, as Linux's
// errseq does, so each of them reports it once whatever becomes of the record.
//
// docs/internals/takeover.md says what each crash does to the ledger. Start at ledger.go.
package loss
