package coracle

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/big"
	"regexp"
	"strings"
)

// Decimal is an exact decimal number such as "19.99", used by generated clients. An empty Decimal is sent as 0.
type Decimal string

// Rat returns the decimal's value, or nil if it is not a finite number.
func (d Decimal) Rat() *big.Rat {
	value, _ := new(big.Rat).SetString(cmp.Or(string(d), "0"))
	return value
}

// MarshalJSON encodes the decimal as a string, so that no decoder rounds it.
func (d Decimal) MarshalJSON() ([]byte, error) { return json.Marshal(cmp.Or(string(d), "0")) }

// UnmarshalJSON reads a string or a number.
func (d *Decimal) UnmarshalJSON(data []byte) error {
	var number json.Number
	if json.Unmarshal(data, &number) == nil && number != "" {
		*d = Decimal(number)
		return nil
	}
	return json.Unmarshal(data, (*string)(d))
}

// UUID is the UUID type of generated clients. It is convertible to and from other packages' [16]byte types.
type UUID [16]byte

var isUUID = regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`).MatchString

// ParseUUID parses the canonical, hyphenated form of a UUID.
func ParseUUID(text string) (id UUID, err error) {
	if !isUUID(text) {
		return id, fmt.Errorf("%.80q is not a UUID: expected the format %s", text, id)
	}
	_, err = hex.Decode(id[:], []byte(strings.ReplaceAll(text, "-", "")))
	return id, err
}

// String returns the canonical, hyphenated form.
func (id UUID) String() string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}

// MarshalText encodes the UUID as [UUID.String] does.
func (id UUID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText decodes a UUID as [ParseUUID] does.
func (id *UUID) UnmarshalText(text []byte) (err error) {
	*id, err = ParseUUID(string(text))
	return err
}
