package main

import (
	"errors"
	"fmt"
	"machine/coracle"
	"slices"
	"strings"
	"time"
)

// Config stores settings that clients can watch. Every change gets a higher version.
type Config struct {
	Values  map[string]Entry `json:"values"`
	Version int              `json:"version"`
}

// An Entry is one setting. Value is nil in the event for a removed key.
type Entry struct {
	Key     string  `json:"key"`
	Value   *string `json:"value"`
	Version int     `json:"version"`
}

type Change struct {
	Key, Value string
	IfVersion  *int
}

type Filter struct {
	Prefix string `default:""`
}

func (c *Config) Set(change Change) (int, error) {
	// The key becomes part of a topic.
	if len(change.Key) > 200 || strings.ContainsFunc(change.Key, func(c rune) bool { return c < ' ' || c == 0x7f }) {
		return 0, errors.New("a key has at most 200 bytes, and no control characters")
	}
	if version := c.Values[change.Key].Version; change.IfVersion != nil && *change.IfVersion != version {
		return 0, fmt.Errorf("%s has version %d", change.Key, version)
	}
	c.Values[change.Key] = c.announce(change.Key, &change.Value)
	return c.Version, nil
}

func (c *Config) Remove(args struct{ Key string }) bool {
	_, found := c.Values[args.Key]
	if found {
		delete(c.Values, args.Key)
		c.announce(args.Key, nil)
	}
	return found
}

func (c *Config) Get(args struct{ Key string }) *Entry {
	if entry, found := c.Values[args.Key]; found {
		return &entry
	}
	return nil
}

func (c *Config) Entries(filter Filter) (entries []Entry) {
	for key, entry := range c.Values {
		if strings.HasPrefix(key, filter.Prefix) {
			entries = append(entries, entry)
		}
	}
	slices.SortFunc(entries, func(a, b Entry) int { return strings.Compare(a.Key, b.Key) })
	return entries
}

func (c *Config) announce(key string, value *string) Entry {
	c.Version = next(c.Version)
	entry := Entry{key, value, c.Version}
	coracle.Emit("key/"+key, entry)
	return entry
}

// next returns a version greater than last. Restoring a backup resets the counter, so the log index and the time are
// included to keep versions increasing.
func next(last int) int {
	return max(last+1, int(coracle.Index())+int(time.Now().UnixMicro()))
}

func main() {
	c := &Config{Values: map[string]Entry{}}
	coracle.Serve(c,
		coracle.Command(c.Set).Doc("Sets a key, and returns its version. An absent key has version 0."),
		coracle.Command(c.Remove).Doc("Removes a key, and returns whether it existed."),
		coracle.Query(c.Get),
		coracle.Query(c.Entries),
		coracle.Event[Entry]("key/"),
	)
}
