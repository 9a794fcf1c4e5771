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

// tomlReader reads as much of TOML as a file of contexts has: tables, strings and lists of strings.
type tomlReader struct {
	rest string
	// The token at hand: "string", "word", a mark, "end" or "wrong".
	kind, text string
}

// readToml gives the values by their paths, whose parts are joined by line breaks. A string is a list of one.
func readToml(text string) (map[string][]string, error) {
	r := tomlReader{rest: text}
	r.advance()
	values := map[string][]string{}
	var table []string
	for r.kind != "end" && r.kind != "wrong" {
		if r.take("[") {
			table = r.path()
			r.want("]")
			continue
		}
		key := strings.Join(slices.Concat(table, r.path()), "\n")
		r.want("=")
		if !r.take("[") {
			values[key] = []string{r.want("string")}
			continue
		}
		for r.kind != "wrong" && !r.take("]") {
			values[key] = append(values[key], r.want("string"))
			r.take(",")
		}
	}
	if r.kind == "wrong" {
		// The text itself is not shown, since it has tokens.
		line := 1 + strings.Count(text[:len(text)-len(r.rest)], "\n")
		return nil, fmt.Errorf("line %d: want a table, a string or a list of strings", line)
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
	// A backslash at the end of a line stands for nothing, which is what an error gives.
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

func (r *tomlReader) want(kind string) string {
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
		parts = append(parts, r.want("string"))
	}
	return parts
}
