package coracle

import (
	"encoding/binary"
	"os"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"
)

var lineEnd = regexp.MustCompile(`[ \t]*(\r\n?|\n)`)

// trimmed is a value without what it brings along from the file that it was in.
func trimmed(value string) string {
	return strings.TrimFunc(value, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' })
}

func variable(name string) string { return trimmed(os.Getenv(name)) }

// readText reads text as people save it (docs/reference/configuration.md).
func readText(file string) (string, error) {
	raw, err := os.ReadFile(file)
	return strings.ReplaceAll(lineEnd.ReplaceAllString(narrowed(raw), "\n"), "\ufeff", ""), err
}

// narrowed knows UTF-16 and UTF-32 by their marks, or by the zero bytes of a first letter.
func narrowed(raw []byte) string {
	if len(raw) < 4 {
		return string(raw)
	}
	var order binary.ByteOrder = binary.LittleEndian
	if raw[0] == 0 || raw[0] == 0xfe {
		order = binary.BigEndian
	}
	switch {
	case order.Uint32(raw) <= 0xffff:
		letters := make([]rune, len(raw)/4)
		for at := range letters {
			letters[at] = rune(order.Uint32(raw[4*at:]))
		}
		return string(letters)
	case order.Uint16(raw) <= 0xff || order.Uint16(raw) == 0xfeff:
		units := make([]uint16, len(raw)/2)
		for at := range units {
			units[at] = order.Uint16(raw[2*at:])
		}
		return string(utf16.Decode(units))
	}
	return string(raw)
}
