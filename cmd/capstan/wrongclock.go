//go:build wrongclock

package main

import _ "github.com/capstan-fs/capstan/integration/wrongclock" // only for tests
