// Package spare keeps a second copy of a small file that a server cannot start without, and restores
// the file from it.
//
// Administrators and older releases change these files and know nothing of the copy. So the files have
// no checksum of their own. The spare has one, and records the file's stamp: its inode number and
// change time. Every program that writes the file changes the stamp, and a failing disk does not.
//
//	the file                                     Mend
//	is missing or unreadable                     restores it
//	differs, and has the recorded stamp          restores it: the disk has garbled it
//	differs, and has an earlier stamp            restores it: the disk has lost a write
//	has a new stamp, and is valid                takes it as the new content
//	has a new stamp, and is empty or no text     restores it
//	has a new stamp, and is invalid text         fails, and says how to return to the spare
//
// Both files are replaced atomically, the spare last. After a crash between the two, the file has a new
// stamp and is taken. A repair is logged (package repairlog) before it is made, and a crash only repeats
// it. No other host takes part.
//
// An edit is protected from the next Mend on. If both files are older, as in an older image of the whole
// disk, nothing shows that.
package spare
