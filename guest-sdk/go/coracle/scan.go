package coracle

import (
	"bytes"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// A scanner tokenizes JSON. After the first error it moves to the end of the input, so that every loop terminates.
type scanner struct {
	text []byte
	pos  int
	// depth is the current nesting depth, and limit is its maximum.
	depth, limit int
	err          *fault
	// hasLoneSurrogate is set when a string contains half of a surrogate pair.
	hasLoneSurrogate bool
}

func (s *scanner) fail(format string, values ...any) {
	if s.err == nil {
		s.err = faultf(format, values...)
	}
	s.pos = len(s.text)
}

// mismatch records an error that shows the expected and the actual input.
func (s *scanner) mismatch(wanted string) {
	if s.peek(); s.pos == len(s.text) {
		s.fail("want %s, but the text ends", wanted)
		return
	}
	found := s.text[s.pos:min(len(s.text), s.pos+maxShown)]
	if first := (scanner{text: found, limit: maxShown}); first.skip() != nil {
		found = found[:first.pos]
	}
	s.fail("want %s, not %s", wanted, bytes.ToValidUTF8(found, nil))
}

// peek skips white space and returns the next byte, or 0 at the end of the input.
func (s *scanner) peek() byte {
	for ; s.pos < len(s.text); s.pos++ {
		if c := s.text[s.pos]; c > ' ' || c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c
		}
	}
	return 0
}

// end records an error unless only white space remains.
func (s *scanner) end() {
	if s.peek(); s.pos < len(s.text) {
		s.mismatch("nothing after the value")
	}
}

// word consumes a literal if it comes next, and reports whether it did.
func (s *scanner) word(word string) bool {
	if s.peek() != word[0] || len(s.text)-s.pos < len(word) || string(s.text[s.pos:s.pos+len(word)]) != word {
		return false
	}
	s.pos += len(word)
	return true
}

func (s *scanner) expect(sign byte) {
	if s.peek() == sign {
		s.pos++
	} else {
		s.mismatch(strconv.QuoteRune(rune(sign)))
	}
}

// enter consumes an opening bracket.
func (s *scanner) enter(bracket byte) {
	switch {
	case s.peek() == bracket:
		s.pos++
		if s.depth++; s.depth > s.limit {
			s.fail("nested too deep")
		}
	case bracket == '[':
		s.mismatch("a list")
	default:
		s.mismatch("an object")
	}
}

// leave consumes a closing bracket.
func (s *scanner) leave(bracket byte) {
	if s.expect(bracket); s.err == nil {
		s.depth--
	}
}

// more reports whether another item follows, given the number already read. If not, it consumes the closing bracket.
func (s *scanner) more(bracket byte, read int) bool {
	switch c := s.peek(); {
	case s.err != nil:
		return false
	case c == bracket:
		s.pos++
		s.depth--
		return false
	case read == 0:
		return true
	case c == ',':
		s.pos++
		return true
	}
	s.mismatch("',' or " + strconv.QuoteRune(rune(bracket)))
	return false
}

// name reads the name of a member, and its colon.
func (s *scanner) name() []byte {
	name := s.quoted()
	s.expect(':')
	return name
}

// quoted reads a string. The result may share memory with the input.
func (s *scanner) quoted() []byte {
	if s.peek() != '"' {
		s.mismatch("a text")
		return nil
	}
	var made []byte
	for text, from := s.text, s.pos+1; ; {
		end := from
		for end < len(text) && text[end] != '"' && text[end] != '\\' && text[end] >= ' ' {
			end++
		}
		if end < len(text) && text[end] == '"' {
			if s.pos = end + 1; made == nil {
				return text[from:end]
			}
			return append(made, text[from:end]...)
		}
		size := 0
		if made, size = s.unescape(append(made, text[from:end]...), text[end:]); size == 0 {
			s.fail("a text has no end, a control character or a wrong escape")
			return nil
		}
		from = end + size
	}
}

// unescape appends the character for the escape sequence at the start of text. It returns the length of the sequence,
// or 0 if the sequence is invalid.
func (s *scanner) unescape(made, text []byte) ([]byte, int) {
	if len(text) < 2 || text[0] != '\\' {
		return made, 0
	}
	if at := bytes.IndexByte([]byte(`"\/bfnrt`), text[1]); at >= 0 {
		return append(made, "\"\\/\b\f\n\r\t"[at]), 2
	}
	unit := codeUnit(text)
	switch {
	case unit < 0:
		return made, 0
	case !utf16.IsSurrogate(unit):
		return utf8.AppendRune(made, unit), 6
	}
	if letter := utf16.DecodeRune(unit, codeUnit(text[6:])); letter != utf8.RuneError {
		return utf8.AppendRune(made, letter), 12
	}
	s.hasLoneSurrogate = true
	return append(made, 0xe0|byte(unit>>12), 0x80|byte(unit>>6)&0x3f, 0x80|byte(unit)&0x3f), 6
}

// codeUnit parses a \uXXXX escape sequence, or returns -1.
func codeUnit(text []byte) rune {
	if len(text) >= 6 && text[0] == '\\' && text[1] == 'u' {
		if unit, err := strconv.ParseUint(string(text[2:6]), 16, 16); err == nil {
			return rune(unit)
		}
	}
	return -1
}

// number consumes a number and returns its text.
func (s *scanner) number() []byte {
	s.peek()
	size := numberSize(s.text[s.pos:])
	if size == 0 {
		s.mismatch("a number")
		return nil
	}
	s.pos += size
	return s.text[s.pos-size : s.pos]
}

func isNumber(text []byte) bool { return len(text) > 0 && numberSize(text) == len(text) }

// numberSize returns the length of the number at the start of text, or 0 if there is none.
func numberSize(text []byte) int {
	begin := 0
	if len(text) > 0 && text[0] == '-' {
		begin++
	}
	end := afterDigits(text, begin)
	if end == begin || text[begin] == '0' && end > begin+1 {
		return 0
	}
	if end < len(text) && text[end] == '.' {
		if begin, end = end+1, afterDigits(text, end+1); end == begin {
			return 0
		}
	}
	if end < len(text) && text[end]|0x20 == 'e' {
		if begin = end + 1; begin < len(text) && (text[begin] == '+' || text[begin] == '-') {
			begin++
		}
		if end = afterDigits(text, begin); end == begin {
			return 0
		}
	}
	return end
}

func afterDigits(text []byte, at int) int {
	for at < len(text) && text[at]-'0' < 10 {
		at++
	}
	return at
}

// skip consumes any value and returns its text, or nil after an error. It avoids recursion, because growing the stack
// costs a lot of fuel.
func (s *scanner) skip() []byte {
	s.peek()
	begin, closing := s.pos, make([]byte, 0, 32)
	for s.err == nil {
		read := 1
		switch c := s.peek(); {
		case c == '"':
			s.quoted()
		case c == '[' || c == '{':
			s.enter(c)
			// In ASCII, each closing bracket is two positions after its opening bracket.
			closing, read = append(closing, c+2), 0
		case s.word("null") || s.word("true") || s.word("false"):
		default:
			size := numberSize(s.text[s.pos:])
			if s.pos += size; size == 0 {
				s.fail("no JSON: %.*q", maxShown, s.text[s.pos:min(len(s.text), s.pos+maxShown)])
			}
		}
		for ; s.err == nil && len(closing) > 0 && !s.more(closing[len(closing)-1], read); read = 1 {
			closing = closing[:len(closing)-1]
		}
		if s.err == nil && len(closing) == 0 {
			return s.text[begin:s.pos]
		}
		if s.err == nil && closing[len(closing)-1] == '}' {
			s.name()
		}
	}
	return nil
}

// isJSON reports whether text is a single JSON value nested at most limit levels deep.
func isJSON(text []byte, limit int) bool {
	s := scanner{text: text, limit: limit}
	s.skip()
	s.end()
	return s.err == nil
}

// compact appends valid JSON without white space. rename may replace the name of a member.
func compact(out, text []byte, rename func(name []byte) (string, bool)) []byte {
	s := scanner{text: text}
	for c := s.peek(); s.pos < len(text); c = s.peek() {
		if c != '"' {
			out = append(out, c)
			s.pos++
			continue
		}
		begin := s.pos
		name := s.quoted()
		written := text[begin:s.pos]
		if s.peek() == ':' {
			if other, renamed := rename(name); renamed {
				written = appendQuoted(nil, other)
			}
		}
		out = append(out, written...)
	}
	return out
}

// appendQuoted appends a JSON string. Like encoding/json, it replaces invalid UTF-8 and escapes U+2028 and U+2029.
func appendQuoted(out []byte, text string) []byte {
	out, _ = appendText(out, text)
	return out
}

// appendText is like appendQuoted, but also reports whether the text was valid UTF-8.
func appendText(out []byte, text string) (_ []byte, valid bool) {
	const hex = "0123456789abcdef"
	out, valid = append(out, '"'), true
	from := 0
	for at := 0; at < len(text); {
		c := text[at]
		if c >= ' ' && c < utf8.RuneSelf && c != '"' && c != '\\' {
			at++
			continue
		}
		letter, size := utf8.DecodeRuneInString(text[at:])
		if size > 1 && letter != '\u2028' && letter != '\u2029' {
			at += size
			continue
		}
		out = append(out, text[from:at]...)
		if short := bytes.IndexByte([]byte("\"\\\b\f\n\r\t"), c); short >= 0 {
			out = append(out, '\\', `"\bfnrt`[short])
		} else {
			out = append(out, '\\', 'u', hex[letter>>12], hex[letter>>8&15], hex[letter>>4&15], hex[letter&15])
		}
		valid = valid && letter != utf8.RuneError
		at += size
		from = at
	}
	return append(append(out, text[from:]...), '"'), valid
}
