package wire

// ClientFeatures are the messages that a client understands beyond those of the first release.
// A rank sends such a message only to a session that has announced it.
type ClientFeatures uint32

// Client features.
const (
	ClientLockProbe    ClientFeatures = 1 << iota // answers LockProbe
	ClientAtimeNotice                             // accepts AtimeNotice
	ClientQuota                                   // accepts QuotaNotice
	ClientStriping                                // reads InodeStat.Striping
	ClientPause                                   // sends CapUpdate.BufferedSize
	ClientInline                                  // reads InodeStat.InlineData
	ClientAwaitingSafe                            // sends AwaitingSafe
	ClientUsage                                   // answers UsageAsk
	ClientVacate                                  // reads Recall.Vacate
	ClientDiskCache                               // wants InodeStat.ContentVersion
	ClientSnapshots                               // reads Cap.Keep and InodeStat.Origins
	ClientOwners                                  // obeys the limits of users and groups, and lets only administrators set them

	// ClientLockDelegation reads Reply.LocksDelegated and answers LocksRecall.
	ClientLockDelegation
	// ClientLoans answers LoanOffer.
	ClientLoans
	// ClientChanges sends CapUpdate.Closed, and lets no user of a mount turn the audit on or off.
	ClientChanges
	// ClientLockTerm replaces ClientLockDelegation. The client also stops granting after LockTermNs, and
	// reads Reply.SharedLocksOnly.
	ClientLockTerm
	// ClientLoanZones replaces ClientLoans. The client also obeys LoanOffer.Zoned.
	ClientLoanZones
	// ClientSquashedAsync makes no asynchronous request that Request.SafeForSquashed rejects.
	ClientSquashedAsync
	// ClientRepeatsReads repeats a read during which its session has lapsed, so it may lose Fr by timeout.
	ClientRepeatsReads
	// ClientChecksChown lets no squashed root change a file's owner, so a rank may allow a container's chowns.
	ClientChecksChown
)
