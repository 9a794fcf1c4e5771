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

// trimmed removes surrounding white space, byte order marks and zero-width spaces.
func trimmed(value string) string {
	return strings.TrimFunc(value, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' })
}

func variable(name string) string { return trimmed(os.Getenv(name)) }

// readText reads a text file, normalising its encoding and line endings. See docs/reference/configuration.md.
func readText(file string) (string, error) {
	raw, err := os.ReadFile(file)
	return strings.ReplaceAll(lineEnd.ReplaceAllString(decodeText(raw), "\n"), "\ufeff", ""), err
}

// decodeText converts UTF-16 and UTF-32 to UTF-8. It detects them by a byte order mark or by zero bytes in the first
// character.
func decodeText(raw []byte) string {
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
