// The machine of the model-based test. ../README.md explains the markers.
package main

import (
	"machine/coracle"
	// in 2: "math/rand/v2"
	"time"
)

const SCHEMA = 1

const index = "mail" // only 1
// in 23: const index = "email"

type User struct {
	ID    int    `json:"id"`
	Mail  string `json:"mail"`  // only 1
	Score *int   `json:"score"` // only 1
	// in 23: Mail string `json:"email"`
	// in 23: Score int `json:"score"`
	// in 23: Token int `json:"token"`
	// in 23: Currency string `json:"currency"`
	// in 3: Note *string `json:"note"`
}

// in 2: func (u *User) Migrate(old *coracle.Old) error {
// in 2:     old.Take("mail", &u.Mail)
// in 2:     u.Token, u.Currency = rand.IntN(1<<32), "EUR"
// in 2:     return nil
// in 2: }

type Club struct {
	Users coracle.Table[int, User] `json:"users" index:"mail"` // only 1
	// in 23: Users coracle.Table[int, User] `json:"users" unique:"email" version:"2"`
	Rung     []int `json:"rung"`
	Received []int `json:"received"`
}

type Write struct {
	IDs   []int
	Mails []string
	Score int
}

type Ping struct {
	Number int `json:"number"`
}

func (c *Club) Write(write Write) int {
	for at, id := range write.IDs {
		if write.Mails[at] == "" {
			c.Users.Delete(id)
			continue
		}
		user := c.Users.Get(id)
		if user == nil {
			user = c.Users.Set(id, User{ID: id})
		}
		user.Mail = write.Mails[at]
		user.Score = map[bool]*int{true: &write.Score}[write.Score >= 0] // only 1
		// in 23: user.Score = write.Score
		// in 3: note := "edited"; user.Note = &note
	}
	return SCHEMA
}

func (c *Club) Ping(ping Ping) {
	coracle.After(50*time.Millisecond, c.Ring, ping)
	coracle.Send("peer", "echo", ping)
}

func (c *Club) Echo(ping Ping) { coracle.Send("peer", "receive", ping) }

func (c *Club) Ring(ping Ping) {
	for range c.Users.By(index, "anchor").All() {
		c.Rung = append(c.Rung, ping.Number)
	}
}

func (c *Club) Receive(ping Ping) {
	for range c.Users.By(index, "anchor").All() {
		c.Received = append(c.Received, ping.Number)
	}
}

func (c *Club) Rows(args struct{ Indexed bool }) []User {
	if args.Indexed {
		return c.Users.By(index).Rows()
	}
	return c.Users.Scan().Rows()
}

func (c *Club) Arrivals() [][]int { return [][]int{c.Rung, c.Received} }

func main() {
	c := &Club{Rung: []int{}, Received: []int{}}
	coracle.Serve(c, coracle.Command(c.Write), coracle.Command(c.Ping), coracle.Command(c.Echo),
		coracle.Timer(c.Ring), coracle.Command(c.Receive), coracle.Query(c.Rows), coracle.Query(c.Arrivals))
}
