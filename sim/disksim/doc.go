// Package disksim measures how OSD cores share their disks between clients and background work.
// Its tests run real cores in virtual time, on emulated disks and on stores that hold sizes instead
// of bytes. So the figures are exact and repeatable, and leave out CPU time.
//
// `make scale-disks` prints them. `make sim-short` checks one small site.
package disksim
