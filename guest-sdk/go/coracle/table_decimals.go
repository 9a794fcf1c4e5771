package coracle

// Encodes the decimals in an index as strings that sort by value (docs/reference/contract-tables.md).

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// maxDecimalExponent bounds the padding with zeros. A number with a larger exponent is too long for a key anyway.
const maxDecimalExponent = 2 * maxKeyBytes

// parsesDecimals reports whether a type reads its text as a decimal number. A plain text would keep the leading zero of
// the sample, and a version number would lose both zeros.
func parsesDecimals(p *plan) bool {
	return strings.TrimRight(strings.Trim(rewritten(p, "01.05"), `"`), "0") == "1.05"
}

// parsesCoarseDecimals recognizes a number in a string that has at most one decimal, such as a large integer. A
// hexadecimal number would accept 1f, and a version number would keep 1.10.
func parsesCoarseDecimals(p *plan) bool {
	isSeven := rewritten(p, "007") == `"7"` || rewritten(p, "007.0") == `"7.0"`
	return isSeven && rewritten(p, "1f") == "" && !strings.Contains(rewritten(p, "1.10"), "1.10")
}

// rewritten returns the JSON that a type writes after it has read a string, or "" if the type rejects the string.
func rewritten(p *plan, sample string) string {
	// The methods of another type may panic on the sample.
	defer func() { _ = recover() }()
	at := p.allocate()
	if readCommand(p, at, appendQuoted(nil, sample)) != nil {
		return ""
	}
	return view(appendValue(nil, p, at))
}

// sortableDecimal returns the stored form of a number, or "" if the text is not a number.
func sortableDecimal(text string) string {
	switch {
	case text == "-Inf":
		return "-"
	case text == "+Inf":
		return "~"
	case !isNumber([]byte(text)):
		return ""
	}
	text, isNegative := strings.CutPrefix(text, "-")
	mantissa, power, _ := strings.Cut(strings.ToLower(text), "e")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	// Atoi returns 0 without an exponent, and saturates on overflow.
	exponent, _ := strconv.Atoi(power)
	exponent = max(-maxDecimalExponent, min(exponent, maxDecimalExponent))
	zeros := strings.Repeat("0", max(exponent, -exponent))
	digits, point := zeros+whole+fraction+zeros, len(zeros)+len(whole)+exponent
	whole, fraction = cmp.Or(strings.TrimLeft(digits[:point], "0"), "0"), strings.TrimRight(digits[point:], "0")
	magnitude := strings.TrimSuffix(fmt.Sprintf("%04d:%s.%s", len(whole), whole, fraction), ".")
	if !isNegative || whole == "0" && fraction == "" {
		return magnitude
	}
	return "-" + strings.Map(complementDigit, magnitude) + "~"
}

func complementDigit(char rune) rune {
	if '0' <= char && char <= '9' {
		return '9' - char + '0'
	}
	return char
}
