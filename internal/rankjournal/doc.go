// Package rankjournal reads the journal of an MDS rank. It knows which objects hold the journal, and
// turns their bytes into entries. The rank's replay, a standby and fsck all read through it.
//
//	Location ── read of the header or of data ──▶ the caller sends it
//	header, bytes ──▶ Pass ── frames ──▶ Cursor ──▶ whole entries
//
// It does no I/O. The caller decides when to read and how much, and what a failed read, a new
// header or a hole means. Package journal defines the format, and decides where a journal ends.
package rankjournal
