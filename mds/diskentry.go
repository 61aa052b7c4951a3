package mds

import "github.com/capstan-fs/capstan/wire"

// AddDentry adds a whole dentry record to an entry that a tool writes, with the header of its dirfrag.
func (e *entryRec) AddDentry(dir wire.Ino, name string, rec *DentryRecord, header *HeaderRecord) {
	e.Dentries = append(e.Dentries, entryDentry{Dir: dir, Name: name, Rec: EncodeRecord(rec)})
	e.Headers = append(e.Headers, entryHeader{Dir: dir, Rec: EncodeRecord(header)})
}
