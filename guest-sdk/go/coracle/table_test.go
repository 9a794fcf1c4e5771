//go:build !wasm

package coracle

// The formats that all SDKs share for tables.

import (
	"encoding/hex"
	"os"
	"reflect"
	"strconv"
	"strings"
	"testing"
)

func TestKeysAreThoseOfAllSDKs(t *testing.T) {
	text, err := os.ReadFile("../../keys.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if words[0] == "#" {
			continue
		}
		var made []byte
		key, _ := hex.DecodeString(words[0])
		rest := string(key)
		for _, word := range words[1:] {
			kind, spelled, _ := strings.Cut(word, ":")
			raw, _ := hex.DecodeString(spelled)
			value := map[string]any{"false": false, "true": true, "b": raw, "s": string(raw)}[kind]
			if kind == "i" {
				if value, err = strconv.ParseInt(spelled, 10, 64); err != nil {
					value, _ = strconv.ParseUint(spelled, 10, 64)
				}
			}
			if value == nil {
				made = appendFieldPart(made, planFor[*int](), planFor[*int]().allocate())
			} else {
				made = appendPart(made, reflect.ValueOf(value))
			}
			var read any
			if read, rest = cutPart(rest); !reflect.DeepEqual(read, value) {
				t.Errorf("%s is read as %v", word, read)
			}
		}
		if string(made) != string(key) {
			t.Errorf("%v is written as %x", words, made)
		}
	}
}

func TestATypeFitsIfItTakesAllFormerValues(t *testing.T) {
	const integer, text = `{"type":"integer"}`, `{"type":"string"}`
	for _, c := range []struct {
		narrow, wide string
		isSame       bool
	}{
		{`{"type":"integer","title":"N","minimum":-9223372036854775808,"maximum":9223372036854775807}`, integer, true},
		{`{"type":"string","format":"base64"}`, `{"type":"string","format":"byte"}`, true},
		{`{"type":"string","enum":["a","b"]}`, `{"anyOf":[{"enum":["b"]},{"enum":["a"]}]}`, true},
		{`{"type":"integer","minimum":0}`, integer, false},
		{integer, `{"type":"number"}`, false},
		{integer, `{}`, false},
		{`{"enum":["a"]}`, `{"enum":["a","b"]}`, false},
		{`{"enum":["a"]}`, text, false},
		{`{"type":"string","format":"uuid"}`, text, false},
		{text, `{"anyOf":[` + text + `,{"type":"null"}]}`, false},
		{`{"type":"array","prefixItems":[` + text + `]}`, `{"type":"array","items":` + text + `}`, false},
		{`{"type":"object","properties":{"a":` + text + `}}`, `{"type":"object","additionalProperties":` + text + `}`,
			false},
	} {
		narrow, wide := layoutRecord{Type: []byte(c.narrow)}, layoutRecord{Type: []byte(c.wide)}
		if failure := checkFits(narrow.shape(), wide.shape()); failure != nil ||
			(checkFits(wide.shape(), narrow.shape()) == nil) != c.isSame {
			t.Errorf("%+v: %v", c, failure)
		}
	}
}

func TestLayoutsAreEqualOnlyIfTheirRowsAreSpelledAlike(t *testing.T) {
	own := layoutRecord{Type: []byte(`{"type":"string","format":"byte"}`)}
	for text, isEqual := range map[string]bool{
		`{"format":"byte","type":"string","title":"Hash"}`: true,
		`{"type":"array","format":"octets"}`:               false,
	} {
		if own.equals(layoutRecord{Type: []byte(text)}) != isEqual {
			t.Errorf("%s: want %v", text, isEqual)
		}
	}
}
