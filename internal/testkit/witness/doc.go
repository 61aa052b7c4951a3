// Package witness has one mount keep a file in each state in which a fault can find one, and judges
// those files afterwards. The simulator and the tests with real processes share it.
//
//	Write ─▶ rest, RollJournal ─▶ Resume ─▶ fault begins ─▶ Work, Receive ─▶ fault ends ─▶ Judge
//
// The rules are in verdict.go:
//
//   - What was synced is there, also for the first read, stat, snapshot or append.
//   - A file that was closed and synced keeps its mtime.
//   - A mount that survives loses no lock, and no data of a program whose files nobody else has changed.
//   - Each other file that it has closed is whole, or both its losses and the events name it.
//   - A snapshot has what was closed before it, or it fails, or the loss is named.
package witness
