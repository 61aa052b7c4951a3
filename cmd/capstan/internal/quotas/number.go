package quotas

import (
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// shownDigits is how many digits spreadsheets keep of a large number in a cell without a format.
const shownDigits = 6

var (
	withExponent  = regexp.MustCompile(`^(\d)(?:[.,](\d{1,20}))?[eE]\+?(\d{1,2})$`)
	zeroFraction  = regexp.MustCompile(`^(.*\d)[.,](?:0|00|0{4,20})$`)
	grouped       = regexp.MustCompile(`^[1-9]\d{0,2}(?:(?:,\d{3})+|(?:\.\d{3})+|(?:[\p{Z}'’]\d{3})+)$`)
	decimalComma  = regexp.MustCompile(`^(\d+),(\d{1,2}\p{Z}*\pL+)$`)
	threeDecimals = regexp.MustCompile(`^([1-9]\d{0,2})[.,](\d{3}\p{Z}*\pL+)$`)
	notDigit      = regexp.MustCompile(`\D`)
)

// plainNumber undoes the ways in which spreadsheets and people write a number. It returns any other text as it
// is. commaSeparated tells whether the file is from a country in which a comma groups digits. present is the
// value that the cell may have had when it was exported.
func plainNumber(cell string, commaSeparated bool, present uint64) (string, error) {
	if m := withExponent.FindStringSubmatch(cell); m != nil {
		return withoutExponent(cell, m[1]+m[2], m[3], present)
	}
	if m := threeDecimals.FindStringSubmatch(cell); m != nil {
		return "", fmt.Errorf("%q may be %s or have three decimals: write it without a separator, or with more or fewer decimals", cell, m[1]+m[2])
	}
	text := zeroFraction.ReplaceAllString(cell, "$1")
	if !grouped.MatchString(text) {
		return decimalComma.ReplaceAllString(text, "$1.$2"), nil
	}
	digits := notDigit.ReplaceAllString(text, "")
	mayBeFraction := text == cell && len(digits) <= 6 && (strings.Contains(text, ".") || strings.Contains(text, ",") && !commaSeparated)
	if mayBeFraction {
		return "", fmt.Errorf("%q may be %s or have three decimals: save the column without separators", cell, digits)
	}
	return digits, nil
}

func withoutExponent(cell, digits, exponent string, present uint64) (string, error) {
	power, err := strconv.Atoi(exponent)
	if err != nil || power < len(strings.TrimRight(digits, "0"))-1 {
		return cell, err
	}
	whole := (digits + strings.Repeat("0", power))[:power+1]
	rounded, _ := new(big.Float).SetPrec(128).SetString(strconv.FormatFloat(float64(present), 'e', shownDigits-1, 64))
	switch {
	case rounded.Text('f', 0) == whole:
		return strconv.FormatUint(present, 10), nil
	case len(digits) == shownDigits && power >= shownDigits:
		return "", fmt.Errorf("%q was rounded by the spreadsheet: format the column as a number, or write a unit as in 2TiB", cell)
	}
	return whole, nil
}
