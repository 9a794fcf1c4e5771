package coracle

import (
	"bytes"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"unsafe"
)

func loadUint(at unsafe.Pointer, size uintptr) uint64 {
	switch size {
	case 8:
		return *(*uint64)(at)
	case 4:
		return uint64(*(*uint32)(at))
	case 2:
		return uint64(*(*uint16)(at))
	}
	return uint64(*(*uint8)(at))
}

func loadInt(at unsafe.Pointer, size uintptr) int64 {
	unused := 64 - 8*size
	return int64(loadUint(at, size)<<unused) >> unused
}

func storeUint(at unsafe.Pointer, size uintptr, number uint64) {
	switch size {
	case 8:
		*(*uint64)(at) = number
	case 4:
		*(*uint32)(at) = uint32(number)
	case 2:
		*(*uint16)(at) = uint16(number)
	default:
		*(*uint8)(at) = uint8(number)
	}
}

func loadFloat(at unsafe.Pointer, size uintptr) float64 {
	if size == 4 {
		return float64(*(*float32)(at))
	}
	return *(*float64)(at)
}

// view converts bytes to a string without copying. The bytes must not change while the string is in use.
func view(text []byte) string { return unsafe.String(unsafe.SliceData(text), len(text)) }

func (w *writer) float(number float64, size uintptr) {
	switch {
	case math.IsNaN(number):
		w.tagText("float", "NaN")
	case math.IsInf(number, 1):
		w.tagText("float", "Infinity")
	case math.IsInf(number, -1):
		w.tagText("float", "-Infinity")
	case math.Abs(number) < 1<<24 || w.use == forOldTimer:
		w.out = appendFloat(w.out, number, size)
	case !w.typed && (w.state == nil || !w.state.isRow):
		// Snapshots and the results of Apply match the output of encoding/json.
		w.out = appendFloat(w.out, number, size)
	case w.use == forTimer || w.use == forMessage:
		// Calls encode whole floats as integers, which need all the digits of a float32.
		w.out = appendLargeFloat(w.out, number, 8)
	default:
		w.out = appendLargeFloat(w.out, number, size)
	}
}

// appendLargeFloat uses an exponent where appendFloat would pad with zeros, and so write a different integer.
func appendLargeFloat(out []byte, number float64, size uintptr) []byte {
	begin := len(out)
	out = appendFloat(out, number, size)
	text := out[begin:]
	if size == 8 && math.Abs(number) < 1<<53 || !isWhole(text) ||
		view(text) == strconv.FormatFloat(number, 'f', 0, 64) {
		return out
	}
	return strconv.AppendFloat(out[:begin], number, 'e', -1, int(8*size))
}

// significantDigits counts the digits of a number without its leading and trailing zeros.
func significantDigits(number []byte) int {
	mantissa, _, _ := strings.Cut(strings.ToLower(view(number)), "e")
	return len(strings.Trim(strings.Replace(mantissa, ".", "", 1), "+-0"))
}

// appendFloat formats a number as JavaScript and encoding/json do.
func appendFloat(out []byte, number float64, size uintptr) []byte {
	minimum, maximum := 1e-6, 1e21
	if size == 4 {
		minimum, maximum = float64(float32(minimum)), float64(float32(maximum))
	}
	if amount := math.Abs(number); amount == 0 || amount >= minimum && amount < maximum {
		return strconv.AppendFloat(out, number, 'f', -1, int(8*size))
	}
	out = strconv.AppendFloat(out, number, 'e', -1, int(8*size))
	if last := len(out) - 1; string(out[last-3:last]) == "e-0" {
		out = append(out[:last-1], out[last])
	}
	return out
}

// number writes a json.Number, as a string if it is not a valid number.
func (w *writer) number(text string) {
	switch {
	case isNumber([]byte(text)):
		w.add(text)
	case w.pass == plainPass && text == "":
		w.add("0")
	default:
		w.nonstandard = true
		w.text(text)
	}
}

// floatNote is the format of the annotation that preserves the precision and rounding mode of a big.Float.
const floatNote = "big.Float %d %d"

func (w *writer) bigFloat(number *big.Float) {
	text := number.Text('g', -1)
	if w.pass == plainPass {
		w.text(text)
		return
	}
	if read, _, err := big.ParseFloat(text, 0, number.Prec(), big.ToNearestEven); err != nil || read.Cmp(number) != 0 {
		text = number.Text('p', 0)
	}
	if number.Prec() == 64 && number.Mode() == big.ToNearestEven {
		w.text(text)
	} else {
		w.tagNamed("as", fmt.Sprintf(floatNote, number.Prec(), number.Mode()), func() { w.text(text) })
	}
}

func (r *reader) bigFloat(number *big.Float) {
	var precision uint
	var mode big.RoundingMode
	_, err := fmt.Sscanf(r.note, floatNote, &precision, &mode)
	noted := err == nil && mode <= big.ToPositiveInf
	text := r.numberOrText()
	*number = big.Float{}
	if noted {
		number.SetPrec(precision)
	} else if r.state == nil && isWhole(text) {
		number.SetPrec(max(64, bitsOfWhole(text)))
	} else if r.state == nil {
		// One extra bit of precision lets a decimal round-trip unchanged.
		number.SetPrec(max(64, uint(math.Ceil(float64(significantDigits(text))*math.Log2(10)))+1))
	}
	if _, _, err := number.Parse(string(text), 0); err != nil {
		r.fail("%.*q is no big.Float", maxShown, text)
	} else if noted {
		number.SetPrec(precision).SetMode(mode)
	}
}

// bitsOfWhole returns the precision needed to represent an integer exactly.
func bitsOfWhole(digits []byte) uint {
	if number, ok := new(big.Int).SetString(view(digits), 10); ok {
		return uint(number.BitLen()) - number.TrailingZeroBits()
	}
	return 0
}

func (r *reader) numberOrText() []byte {
	if r.peek() == '"' {
		return r.quoted()
	}
	return r.number()
}

func isWhole(number []byte) bool {
	for _, c := range number {
		if c-'0' > 9 && c != '-' {
			return false
		}
	}
	return true
}

// setNumber parses a number into a numeric variable, and records an error if the number does not fit.
func (r *reader) setNumber(p *plan, at unsafe.Pointer, text []byte) {
	fits := false
	switch p.kind {
	case kindInt:
		number, err := strconv.ParseInt(view(text), 10, int(8*p.size))
		storeUint(at, p.size, uint64(number))
		fits = err == nil
	case kindUint:
		number, err := strconv.ParseUint(view(text), 10, int(8*p.size))
		storeUint(at, p.size, number)
		fits = err == nil
	case kindFloat:
		var number float64
		if number, fits = r.parseFloat(text, p.size); p.size == 4 {
			*(*float32)(at) = float32(number)
		} else {
			*(*float64)(at) = number
		}
	case kindBigInt:
		// The initial value may share its digits with another big.Int, so they must not be overwritten.
		*(*big.Int)(at) = big.Int{}
		_, fits = (*big.Int)(at).SetString(view(text), 10)
	case kindNumber:
		*(*string)(at), fits = string(text), r.state != nil || isNumber(text)
	}
	if !fits {
		r.fail("%.*s does not fit in %v", maxShown, text, p.typ)
	}
}

// parseFloat parses a float of size bytes. It returns false if that would round an integer or a saved value.
func (r *reader) parseFloat(text []byte, size uintptr) (float64, bool) {
	number, err := strconv.ParseFloat(view(text), int(8*size))
	// Up to seven digits fit in both float32 and float64.
	if err != nil || len(text) <= 7 || math.IsInf(number, 0) {
		return number, err == nil
	}
	if size == 8 && math.Abs(number) < 1<<53 {
		return number, true
	}
	if r.state != nil && bytes.Equal(appendFloat(nil, number, size), text) {
		return number, true
	}
	whole, fraction, _ := strings.Cut(view(text), ".")
	if isWhole([]byte(whole)) && strings.Trim(fraction, "0") == "" && (r.state == nil || fraction == "") {
		return number, strconv.FormatFloat(number, 'f', 0, 64) == whole
	}
	if r.state == nil {
		return number, !roundsWhole(text, number, size)
	}
	if size == 8 {
		return number, true
	}
	wide, _ := strconv.ParseFloat(view(text), 64)
	short, _ := strconv.ParseFloat(strconv.FormatFloat(number, 'e', -1, 32), 64)
	return number, wide == number || wide == short || math.IsNaN(wide)
}

// roundsWhole reports whether text is an integer in exponent notation that the float has rounded. The float's shortest
// representation, such as 6.02e23, does not count as rounded.
func roundsWhole(text []byte, number float64, size uintptr) bool {
	if math.Abs(number) < 1<<24 || !bytes.ContainsAny(text, "eE") {
		return false
	}
	meant, ok := new(big.Rat).SetString(view(text))
	short, _ := new(big.Rat).SetString(strconv.FormatFloat(number, 'e', -1, int(8*size)))
	return ok && meant.IsInt() && meant.Cmp(short) != 0 && meant.Cmp(new(big.Rat).SetFloat64(number)) != 0
}
