package mds

// Fault switches a rule off, so that tests can show that its loss is noticed (sim/mdsim). Never set elsewhere.
type Fault uint64

// Faults.
const (
	FaultNoStamps       Fault = 1 << iota // clients are told before the journal has what it rests on (ES)
	FaultPeerUnstamp                      // … other ranks are
	FaultRevokeIdle                       // the answer to a REVOKE is not waited for
	FaultDoneLost                         // a replay forgets which requests were done
	FaultInosLost                         // … which inode numbers were given out (4.15)
	FaultGivenIgnored                     // a create that is sent again gets another number
	FaultNoBarrier                        // objects are read before who is fenced is refused there
	FaultServePending                     // a directory is served before the rank that it comes from has decided (XP4)
	FaultNoAsk                            // a replay that finds a hand-over undecided does not ask (XP5)
	FaultHeadNoMoves                      // the head of a segment lacks the table of moves (XP6)
	FaultNoIndex                          // lines of the index are not written
	FaultLeasesStay                       // leases are not taken back from what is handed over
	FaultOldJournal                       // … and the journal goes on as it was: a replay comes across it again
	FaultNoGuests                         // an importer purges what others have open
	FaultDecideEarly                      // a pact is decided before all ranks have prepared their part
	FaultAbortUntold                      // who has prepared a part is not told that nothing comes of it
	FaultResolveGuess                     // a rank that comes back takes a part in doubt for not decided, and does not ask
	FaultPromiseFree                      // the locks of a part are let go before it is decided
	FaultHeadNoParts                      // the head of a segment lacks what is promised and decided
	FaultPartTwice                        // a replay forgets that a part was done, and has it done again
	FaultLinkTwice                        // a name that changes its rank is told as another one of its inode
	FaultCopyAlone                        // ranks change names of a shared directory while clients trust all of them
	FaultCopyIgnored                      // … and whatever their copy of it says
	FaultCopyOldSums                      // what a rank has of it is heard once and never again
	FaultCopyFormer                       // a word about a copy that is over counts
	FaultCopyUntold                       // clients are not told that other ranks have names of it
	FaultSumsAlone                        // a read of recursive statistics asks no other rank
	FaultReplicaStays                     // what other ranks know of a directory is not taken back before it changes
	FaultRegionEarly                      // a region is granted before those in its way are returned
	FaultDelegateShared                   // a directory is delegated while other clients cache its entries
	FaultAsyncUncounted                   // a read of recursive statistics recalls no delegation

	FaultSnapUnstored    // a cut does not store the last changes (SN1)
	FaultSnapUnmarked    // other ranks do not learn that a snapshot covers their subtrees (SN2)
	FaultSnapTableUnread // a rank other than 0 starts without the snapshot table (SN3)
	FaultSnapPurged      // a purge keeps nothing for snapshots (SN4)
	FaultSnapMovedOut    // what is renamed out of a tree is no longer kept (SN5)
	FaultSnapWritersGoOn // a cut leaves writers their caps (SN6)
	FaultSnapUntrimmed   // the metadata pool is not trimmed (SN7)
	FaultSnapNeverThaws  // a rank stays frozen beyond the budget (SN8)
	FaultSnapStatsLag    // a cut does not wait for statistics, so a diff misses changes (SN9)

	FaultLoanUnzoned   // clients borrow in zones whose withdrawals record no caps for them (RR2)
	FaultLoanUnnoticed // clients do not learn the sequence numbers of withdrawals (RR3)
)
