package main

import (
	"encoding/hex"
	"errors"
	"fmt"
	"machine/coracle"
	"strings"
	"time"
)

type Bell struct {
	Noted   []string
	Planned time.Time
	Members int
	Mode    string
	Visits  coracle.Table[VisitKey, Visit] `json:"visits" index:"level day at id"`
	Seats   coracle.Table[Seat, int]       `json:"seats"`
	// if version 1
	Items     coracle.Table[string, Item] `json:"items" index:"owner,rank" unique:"code"`
	Prices    coracle.Table[int, Price]   `json:"prices"`
	Rekeyed   coracle.Table[int, int]     `json:"rekeyed"`
	Retyped   coracle.Table[int, int]     `json:"retyped"`
	Moved     map[int]int                 `json:"moved"`
	Dropped   coracle.Table[int, int]     `json:"dropped"`
	Forgotten coracle.Table[int, int]     `json:"forgotten"`
	// else
	// Items   coracle.Table[string, Item] `json:"items" index:"owner,rank rank" unique:"code"`
	// Prices  coracle.Table[int, Price]   `json:"prices" version:"2"`
	// Rekeyed coracle.Table[string, int]  `json:"rekeyed"`
	// Retyped coracle.Table[int, string]  `json:"retyped"`
	// Moved   coracle.Table[int, int]     `json:"moved"`
	// end
}

type Seat struct {
	Hall   string
	Number int
}

type Level string

type Date struct{ Year, Month, Day int }

func (d Date) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%04d-%02d-%02d", d.Year, d.Month, d.Day), nil
}

func (d *Date) UnmarshalText(text []byte) error {
	_, err := fmt.Sscanf(string(text), "%d-%d-%d", &d.Year, &d.Month, &d.Day)
	return err
}

type UUID [16]byte

func (u UUID) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%x-%x-%x-%x-%x", u[:4], u[4:6], u[6:8], u[8:10], u[10:]), nil
}

func (u *UUID) UnmarshalText(text []byte) error {
	decoded, err := hex.DecodeString(strings.ReplaceAll(string(text), "-", ""))
	copy(u[:], decoded)
	return err
}

type VisitKey struct {
	Level Level     `json:"level"`
	Day   Date      `json:"day"`
	At    time.Time `json:"at"`
	ID    UUID      `json:"id"`
}

type Visit struct {
	Name string `json:"name"`
	VisitKey
}

type NewVisit struct {
	Name         string
	Level        Level
	Day          Date
	Millis, Zone int
	ID           UUID
}

type Item struct {
	Owner string  `json:"owner"`
	Rank  int     `json:"rank"`
	Code  *string `json:"code"`
	Text  string  `json:"text"`
}

type Price struct {
	// if version 1
	Euros int `json:"euros"`
	// else
	// Cents int `json:"cents"`
	// end
}

type Change struct {
	Op    string  `json:"op"`
	Key   string  `json:"key,omitempty"`
	Owner string  `json:"owner,omitempty"`
	Rank  int     `json:"rank,omitempty"`
	Code  *string `json:"code"`
	Size  int     `json:"size,omitempty"`
}

type Write struct {
	Changes []Change
	End     string `default:""`
}

type Bounds struct {
	Prefix, Start, End, After *string
	Limit                     int  `default:"1000"`
	Reverse                   bool `default:"false"`
}

type Ranks struct {
	Owner string
	Start int `default:"-1000"`
	End   int `default:"1000"`
}

type Booking struct {
	Hall    string
	Numbers []int
}

type Post struct {
	Link, Method, Tag string
	Args              map[string]any
	Callback          string `default:"then"`
	End               string `default:""`
}

type Answered struct {
	Tag    string
	Answer coracle.Answer
}

type Note struct {
	Text string
	End  string `default:""`
}

type Plan struct {
	Names  []string
	Millis []int
}

type Name struct{ Name string }

func finish(end, text string) error {
	switch end {
	case "refuse":
		return errors.New("no " + text)
	case "wait":
		return coracle.Wait("later")
	case "trap":
		panic(text)
	}
	return nil
}

func (b *Bell) finishUnlessRepaired(end string) error {
	if b.Mode == "repaired" {
		return nil
	}
	return finish(end, end)
}

func keysOf[K, V any](rows coracle.Range[K, V]) (keys []K) {
	for key := range rows.All() {
		keys = append(keys, key)
	}
	return keys
}

func (b *Bell) OnMembers(members coracle.Members) {
	b.Members = len(members.Voters)
	coracle.Emit("members", b.Members)
}

func (b *Bell) Note(note Note) (int, error) {
	b.Noted = append(b.Noted, note.Text)
	coracle.Emit("note/"+note.Text, coracle.Caller())
	coracle.After(time.Hour, b.Ring, Name{note.Text})
	return len(b.Noted), finish(note.End, note.Text)
}

func (b *Bell) Plan(plan Plan) {
	b.Planned = time.Now()
	for at, name := range plan.Names {
		if delay := time.Duration(plan.Millis[at]) * time.Millisecond; delay < 0 {
			coracle.Cancel(b.Ring, Name{name})
		} else {
			coracle.After(delay, b.Ring, Name{name})
		}
	}
}

func (b *Bell) Ring(timer Name) error {
	b.Noted = append(b.Noted, timer.Name+coracle.Caller())
	coracle.Emit("rung/"+timer.Name, coracle.Due().Sub(b.Planned).Milliseconds())
	if timer.Name == "again" {
		coracle.At(coracle.Due().Add(50*time.Millisecond), b.Ring, Name{"echo"})
	}
	return b.finishUnlessRepaired(timer.Name)
}

func (b *Bell) Notes() []string { return b.Noted }

func (b *Bell) Voters() int { return b.Members }

func (b *Bell) About(args struct{ Key string }) ([]string, error) {
	if args.Key == "emit" {
		coracle.Emit("asked", nil)
	}
	return []string{coracle.Config(args.Key), coracle.Caller()}, finish(args.Key, "key")
}

func (b *Bell) Write(write Write) (int, error) {
	b.Noted = append(b.Noted, "write")
	for _, change := range write.Changes {
		item := Item{change.Owner, change.Rank, change.Code, strings.Repeat("x", change.Size)}
		switch change.Op {
		case "put":
			b.Items.Set(change.Key, item)
		case "fill":
			for item.Rank = range change.Rank {
				b.Items.Set(fmt.Sprintf("%03d", item.Rank), item)
			}
		case "edit":
			row := b.Items.Get(change.Key)
			row.Rank, row.Code = change.Rank, change.Code
		case "promote":
			for _, row := range b.Items.By("owner,rank", change.Owner).All() {
				row.Rank += change.Rank
			}
		case "delete":
			b.Items.Delete(change.Key)
		case "clear":
			b.Items.Clear()
		}
	}
	return b.Items.Len(), finish(write.End, "write")
}

func (b *Bell) Rank(args struct{ Key string }) *int {
	if row := b.Items.Get(args.Key); row != nil {
		return &row.Rank
	}
	return nil
}

func (b *Bell) Keys(bounds Bounds) []string {
	rows := b.Items.Scan()
	if bounds.Prefix != nil {
		rows = b.Items.Scan(*bounds.Prefix)
	}
	if bounds.Reverse {
		rows = rows.Reverse()
	}
	if bounds.Start != nil {
		rows = rows.From(*bounds.Start)
	}
	if bounds.End != nil {
		rows = rows.Below(*bounds.End)
	}
	if bounds.After != nil {
		rows = rows.After(*bounds.After)
	}
	return keysOf(rows.Limit(bounds.Limit))
}

func (b *Bell) Owned(ranks Ranks) []string {
	return keysOf(b.Items.By("owner,rank", ranks.Owner).From(ranks.Start).Below(ranks.End))
}

func (b *Bell) Coded(args struct{ Code string }) []string {
	return keysOf(b.Items.By("code", args.Code))
}

func (b *Bell) Book(booking Booking) (numbers []int) {
	for _, number := range booking.Numbers {
		b.Seats.Set(Seat{booking.Hall, number}, number)
	}
	for seat := range b.Seats.Scan(booking.Hall).All() {
		numbers = append(numbers, seat.Number)
	}
	return numbers
}

func (b *Bell) Visit(args NewVisit) int {
	at := time.UnixMilli(int64(args.Millis)).In(time.FixedZone("", args.Zone*3600))
	key := VisitKey{args.Level, args.Day, at, args.ID}
	b.Visits.Set(key, Visit{args.Name, key})
	return b.Visits.Len()
}

func namesOf(visits coracle.Range[VisitKey, Visit]) (names []string) {
	for key, visit := range visits.All() {
		if key.Level == visit.Level && key.Day == visit.Day && key.At.Equal(visit.At) && key.ID == visit.ID {
			names = append(names, visit.Name)
		}
	}
	return names
}

func (b *Bell) Visited(args struct{ Index string }) []string {
	if args.Index == "" {
		return namesOf(b.Visits.Scan())
	}
	return namesOf(b.Visits.By(args.Index))
}

func (b *Bell) VisitedSince(args struct{ Millis int64 }) []string {
	return namesOf(b.Visits.By("at").From(time.UnixMilli(args.Millis)))
}

func (b *Bell) Post(post Post) error {
	callbacks := map[string][]coracle.Callback{
		"then":    {coracle.Then(b.Answered, Answered{Tag: post.Tag})},
		"bounced": {coracle.Bounced(b.Answered, Answered{Tag: post.Tag})},
	}
	coracle.Send(post.Link, post.Method, post.Args, callbacks[post.Callback]...)
	return finish(post.End, post.Tag)
}

func (b *Bell) Answered(args Answered) error {
	b.Noted = append(b.Noted, args.Tag+coracle.Caller())
	a := args.Answer
	if args.Tag == "deep" {
		a.Result = []byte("null")
	}
	coracle.Emit("answer/"+args.Tag, []any{a.Link, a.Outcome, a.Result, a.Reason, a.Status, a.Body, a.Truncated})
	if args.Tag == "again" {
		coracle.Send("peer", "echo", Note{Text: "second"}, coracle.Then(b.Answered, Answered{Tag: "echo"}))
	}
	return b.finishUnlessRepaired(args.Tag)
}

func (b *Bell) Echo(note Note) (string, error) { return note.Text, finish(note.End, note.Text) }

func (b *Bell) Nest(args struct{ Depth int }) any {
	var value any = 0
	for range args.Depth {
		value = []any{value}
	}
	return value
}

func (b *Bell) SetMode(args struct{ Mode string }) { b.Mode = args.Mode }

func (b *Bell) SetPrice(args struct{ Key, Amount int }) { b.Prices.Set(args.Key, Price{args.Amount}) }

func (b *Bell) AllPrices() []Price { return b.Prices.Scan().Rows() }

// if version 1

func (b *Bell) OnStart() error {
	coracle.Emit("began", coracle.Config("colour"))
	switch b.Mode {
	case "repair":
		b.Mode = "repaired"
	case "repeat":
		coracle.After(time.Hour, b.OnStart, nil)
	}
	return finish(b.Mode, "start")
}

func (b *Bell) Prepare(args struct{ What string }) int {
	switch args.What {
	case "timer":
		coracle.After(0, b.Retired, nil)
		return 0
	case "callback":
		coracle.Send("hook", "charge", nil, coracle.Then(b.Abandoned, Answered{Tag: "refuse"}))
		return 0
	case "moved":
		b.Moved = map[int]int{0: 7}
		return 1
	}
	rows := map[string]*coracle.Table[int, int]{
		"rekeyed": &b.Rekeyed, "retyped": &b.Retyped, "dropped": &b.Dropped, "forgotten": &b.Forgotten,
	}[args.What]
	rows.Set(rows.Len(), 7)
	return rows.Len()
}

func (b *Bell) Retired() error {
	coracle.Emit("retired", nil)
	return b.finishUnlessRepaired("trap")
}

func (b *Bell) Abandoned(args Answered) error { return b.Answered(args) }

// else
// func (p *Price) Migrate(old *coracle.Old) error {
// 	var euros int
// 	if old.Take("euros", &euros); euros < 0 {
// 		panic("negative price")
// 	}
// 	p.Cents = 100 * euros
// 	return nil
// }
//
// func (b *Bell) Ranked(args struct{ Rank int }) []string { return keysOf(b.Items.By("rank", args.Rank)) }
//
// func (b *Bell) MovedRows() []int { return b.Moved.Scan().Rows() }
// end

func main() {
	b := &Bell{}
	coracle.Enum[Level]("low", "high")
	coracle.Serve(b,
		coracle.Command(b.Note), coracle.Command(b.Plan),
		coracle.Command(b.Write), coracle.Command(b.Book),
		coracle.Command(b.Post), coracle.Command(b.Echo), coracle.Command(b.Nest),
		coracle.Command(b.SetMode), coracle.Command(b.SetPrice),
		coracle.Command(b.Visit), coracle.Query(b.Visited), coracle.Query(b.VisitedSince),
		coracle.Timer(b.OnMembers), coracle.Timer(b.Ring), coracle.Timer(b.Answered),
		coracle.Query(b.Notes), coracle.Query(b.Voters), coracle.Query(b.About), coracle.Query(b.AllPrices),
		coracle.Query(b.Rank), coracle.Query(b.Keys), coracle.Query(b.Owned), coracle.Query(b.Coded),
		// if version 1
		coracle.Timer(b.OnStart), coracle.Command(b.Prepare), coracle.Timer(b.Retired), coracle.Timer(b.Abandoned),
		// else
		// coracle.Query(b.Ranked), coracle.Query(b.MovedRows), coracle.DropTable("dropped"),
		// end
	)
}
