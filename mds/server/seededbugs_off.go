//go:build !seededbugs

package server

import "github.com/capstan-fs/capstan/mds"

func seededBugs() mds.Fault { return 0 }
