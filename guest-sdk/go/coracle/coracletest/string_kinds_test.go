package coracletest

// An upgrade must not read the base64 of saved bytes as text, nor saved text as base64.

import (
	"machine/coracle"
	"testing"
)

type holder[T any] struct{ Value T }

func (*holder[T]) Apply(string) (string, error) { return "", nil }
func (*holder[T]) Query(string) (string, error) { return "", nil }

func holding[T any](value T) func() { return func() { coracle.Run(&holder[T]{value}) } }

type renamedHolder struct {
	holder[int] `json:"-"`
	Data        []byte
}

func (r *renamedHolder) Migrate(old *coracle.Old) error {
	var text string
	if old.Take("Value", &text) {
		r.Data = []byte(text)
	}
	return nil
}

func TestAChangeBetweenTextAndBytesIsRefused(t *testing.T) {
	type textLink struct {
		Key  string
		Next *textLink
	}
	type bytesLink struct {
		Key  []byte
		Next *bytesLink
	}
	for reason, builds := range map[string][2]func(){
		"Value was saved as text":    {holding("paid"), holding([]byte{})},
		"Value was saved as bytes":   {holding([]byte("abc")), holding("")},
		"Value[] was saved as bytes": {holding(map[int][]byte{1: {2}}), holding(map[int]any{})},
		"Value[].Key was saved as":   {holding([]*textLink{{Key: "paid"}}), holding([]bytesLink{})},
	} {
		h := New(t, builds[0])
		shows(t, reason, h.Upgrade(builds[1]))
		h.Restore()
	}
	h := New(t, holding("paid"))
	h.must(h.Upgrade(func() { coracle.Run(&renamedHolder{}) }))
	shows(t, "paid", string(h.State().(*renamedHolder).Data))
}

func TestAMapThatBecomesATableKeepsTheKindOfItsStrings(t *testing.T) {
	type inMemory struct{ Rows map[int]valueRow[string] }
	h := New(t, serving[inMemory]())
	change(h, func(s *inMemory) { s.Rows = map[int]valueRow[string]{1: {"paid"}} })
	failsWith(t, h.Upgrade(serving[plain[int, valueRow[[]byte]]]()), "Rows[].N was saved as text")

	h.must(h.Upgrade(serving[plain[int, valueRow[string]]]()))
	change(h, func(s *plain[int, valueRow[string]]) { s.Rows.Clear() })
	h.must(h.Upgrade(serving[plain[int, valueRow[[]byte]]]()))
}
