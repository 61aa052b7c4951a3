package mds

const (
	whyBounds = "directories below are at other ranks, which have not said yet that they know it"

	whyNotActive = "the other rank is failing over"
	whyAskedBack = "another rank is asked for the directory"
)
