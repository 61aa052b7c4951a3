//go:build !race

package msgr

func beforeSocketWrite() {}
func afterSocketRead()   {}
