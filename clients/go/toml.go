package coracle

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	tomlToken = regexp.MustCompile(`^(?:[ \t\r\n]+|#.*|"""\r?\n?((?s:[^\\]|\\.)*?)"""|'''\r?\n?((?s:.)*?)'''` +
		`|"((?:[^"\\\n]|\\.)*)"|'([^'\n]*)'|([\w-]+)|([\[\].=,]))`)
	tomlEscape = regexp.MustCompile(`\\(?:u[[:xdigit:]]{4}|U[[:xdigit:]]{8}|\s+|.)`)
)

// tomlReader parses the subset of TOML that a contexts file uses: tables, strings and arrays of strings.
type tomlReader struct {
	rest string
	// The current token. kind is "string", "word", a punctuation character, "end", or "wrong" after an error.
	kind, text string
}

// readToml maps each key path, joined with newlines, to its values. A string becomes a slice of one element.
func readToml(text string) (map[string][]string, error) {
	r := tomlReader{rest: text}
	r.advance()
	values := map[string][]string{}
	var table []string
	for r.kind != "end" && r.kind != "wrong" {
		if r.take("[") {
			table = r.path()
			r.expect("]")
			continue
		}
		key := strings.Join(slices.Concat(table, r.path()), "\n")
		r.expect("=")
		if !r.take("[") {
			values[key] = []string{r.expect("string")}
			continue
		}
		for r.kind != "wrong" && !r.take("]") {
			values[key] = append(values[key], r.expect("string"))
			r.take(",")
		}
	}
	if r.kind == "wrong" {
		// Do not quote the line, which may contain an access token.
		line := 1 + strings.Count(text[:len(text)-len(r.rest)], "\n")
		return nil, fmt.Errorf("line %d: expected a table, a string or a list of strings", line)
	}
	return values, nil
}

func (r *tomlReader) advance() {
	for r.kind = "end"; r.rest != ""; {
		found := tomlToken.FindStringSubmatch(r.rest)
		if found == nil {
			r.kind = "wrong"
			return
		}
		r.rest = r.rest[len(found[0]):]
		switch {
		case found[0][0] == '"':
			r.kind, r.text = "string", tomlEscape.ReplaceAllStringFunc(found[1]+found[3], unescaped)
		case found[0][0] == '\'':
			r.kind, r.text = "string", found[2]+found[4]
		case found[5] != "":
			r.kind, r.text = "word", found[5]
		case found[6] != "":
			r.kind = found[6]
		default:
			continue
		}
		return
	}
}

func unescaped(escape string) string {
	// Unquote fails on a line continuation and returns "", which is the correct replacement.
	text, _ := strconv.Unquote(`"` + escape + `"`)
	return text
}

func (r *tomlReader) take(kind string) bool {
	if r.kind != kind {
		return false
	}
	r.advance()
	return true
}

func (r *tomlReader) expect(kind string) string {
	text := r.text
	if !r.take(kind) {
		r.kind = "wrong"
	}
	return text
}

func (r *tomlReader) path() (parts []string) {
	for more := true; more; more = r.take(".") {
		if r.kind == "word" {
			r.kind = "string"
		}
		parts = append(parts, r.expect("string"))
	}
	return parts
}
