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

func TestOnlyASavedStringPreventsAChangeBetweenTextAndBytes(t *testing.T) {
	h := New(t, holding[any]([]byte("abc")))
	h.must(h.Upgrade(holding([]byte{})))
	shows(t, "abc", string(h.State().(*holder[[]byte]).Value))

	type pair[T any] struct {
		Name string
		Key  T
	}
	for _, builds := range [][2]func(){
		{holding([]string{}), holding([][]byte{})},
		{holding([][]byte(nil)), holding([]string{})},
		{holding(map[string]pair[string]{"paid": {"paid", ""}}), holding(map[string]pair[[]byte]{})},
	} {
		h := New(t, builds[0])
		h.must(h.Upgrade(builds[1]))
	}
	shared := &pair[string]{Key: "paid"}
	for _, builds := range [][2]func(){
		{holding[any]("paid"), holding([]byte{})},
		{holding([]any{[]byte("abc"), nil, "paid"}), holding([][]byte{})},
		{holding([]*pair[string]{shared, shared}), holding([]*pair[[]byte]{})},
		{holding(map[[1]int]string{{1}: "paid"}), holding(map[[1]int][]byte{})},
	} {
		failsWith(t, New(t, builds[0]).Upgrade(builds[1]), "was saved as text")
	}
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
