// Package units reads the sizes, counts and durations that people type. Flags, settings, mount options
// and xattrs all use it, so that they accept the same forms.
package units

import (
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// maxLength keeps an xattr from making a rank compute with a number of thousands of digits.
const maxLength = 64

var quantity = regexp.MustCompile(`^(\d+(?:_\d+)*|\d*\.\d+)[\s\p{Z}]*(?:([kmgtpe])(i)?)?(b)?$`)

// Bytes reads a size: 4096, 4g, 4 GB, 4Gi, 1.5TiB. Every unit is a power of 1024. A fraction needs a
// unit and is rounded down to whole bytes.
func Bytes(s string) (uint64, error) {
	if m := match(s); m != nil {
		if x := scale(m[1], m[2], 1024); x != nil {
			if n := new(big.Int).Quo(x.Num(), x.Denom()); n.IsUint64() {
				return n.Uint64(), nil
			}
		}
	}
	return 0, fmt.Errorf("%q is no size: write 4096, 64KiB or 1.5TiB", s)
}

// Count reads a whole number: 5000, 5k, 1.5M, 64Ki. As in Ceph, k and M are powers of 1000, and Ki
// and Mi powers of 1024.
func Count(s string) (uint64, error) {
	if m := match(s); m != nil && m[4] == "" {
		base := int64(1000)
		if m[3] != "" {
			base = 1024
		}
		if x := scale(m[1], m[2], base); x != nil && x.IsInt() && x.Num().IsUint64() {
			return x.Num().Uint64(), nil
		}
	}
	return 0, fmt.Errorf("%q is no count: write 5000, 5k or 1.5M", s)
}

var leadingZeros = regexp.MustCompile(`^([+-]?)0[0_]*(\d[\d_]*)$`)

// TrimZeros removes the zeros before a decimal number, and returns any other text as it is.
func TrimZeros(s string) string { return leadingZeros.ReplaceAllString(s, "$1$2") }

func match(s string) []string {
	if s = strings.TrimSpace(s); len(s) > maxLength {
		return nil
	}
	return quantity.FindStringSubmatch(strings.ToLower(s))
}

// scale multiplies a number by the power of base that a prefix stands for, or returns nil.
func scale(number, prefix string, base int64) *big.Rat {
	x, ok := new(big.Rat).SetString(strings.ReplaceAll(number, "_", ""))
	if !ok || prefix == "" && strings.Contains(number, ".") {
		return nil
	}
	for range strings.Index(" kmgtpe", prefix) {
		x.Mul(x, big.NewRat(base, 1))
	}
	return x
}

var (
	longUnit  = regexp.MustCompile(`[\d.]+[dw]`)
	unitSpace = regexp.MustCompile(`\s*([a-zµ]+)\s*`)
)

// Duration reads a time: 500ms, 1h 30m, 7d, 2w. A bare number is seconds.
func Duration(s string) (time.Duration, error) {
	seconds, err := strconv.ParseFloat(strings.TrimSpace(s), 64)
	if ns := seconds * float64(time.Second); err == nil && math.Abs(ns) < math.MaxInt64 {
		return time.Duration(ns), nil
	}
	return DurationWithUnit(s)
}

// DurationWithUnit is Duration for values that are too dangerous to guess the unit of.
func DurationWithUnit(s string) (time.Duration, error) {
	if monthsAndDays.MatchString(s) {
		return 0, fmt.Errorf("%q has minutes before days, and m never means months: write days alone, as in 45d", s)
	}
	inHours := longUnit.ReplaceAllStringFunc(unitSpace.ReplaceAllString(s, "$1"), func(part string) string {
		days, err := strconv.ParseFloat(part[:len(part)-1], 64)
		if err != nil {
			return part
		}
		if strings.HasSuffix(part, "w") {
			days *= 7
		}
		return strconv.FormatFloat(24*days, 'f', -1, 64) + "h"
	})
	d, err := time.ParseDuration(inHours)
	if err == nil {
		return d, nil
	}
	if m := months.FindStringSubmatch(s); m != nil {
		n, err := strconv.Atoi(m[1])
		if err != nil {
			return 0, err
		}
		return 0, fmt.Errorf("%q is no duration, and m means minutes: for %d months write %dd", s, n, 30*n)
	}
	return 0, fmt.Errorf("%q is no duration: write 90s, 12h or 7d", s)
}

var (
	months        = regexp.MustCompile(`^\s*(\d{1,3})\s*(?:M|(?i:mo|mon|months?))\s*$`)
	monthsAndDays = regexp.MustCompile(`\d\s*m\s*[\d.]+\s*[dw]`)
	fewMinutes    = regexp.MustCompile(`^\s*\+?0*(?:(?:[1-9]|1\d|2[0-4])(?:\.\d*)?|\.5|36|48)\s*m\s*$`)
)

// MayBeMonths reports whether a duration is a number of minutes that its writer may have meant as months.
func MayBeMonths(s string) bool { return fewMinutes.MatchString(s) }

// Interval writes a time as people type it: 7d, 1h30m, 500ms. Duration reads that.
func Interval(d time.Duration) string {
	const day = 24 * time.Hour
	if d < time.Minute {
		return d.String()
	}
	text := ""
	for _, unit := range []struct {
		length time.Duration
		name   string
	}{{day, "d"}, {time.Hour, "h"}, {time.Minute, "m"}} {
		if d >= unit.length {
			text += strconv.FormatInt(int64(d/unit.length), 10) + unit.name
			d %= unit.length
		}
	}
	if d > 0 {
		text += d.String()
	}
	return text
}
