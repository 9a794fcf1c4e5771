// Passes data through each host function. tests/memory.rs describes the methods.
package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"machine/coracle"
	"runtime"
	"strings"
	"time"
)

type Pipe struct {
	Rows coracle.Table[int, Row] `json:"rows" index:"rank"`
	Text string
}

type Row struct {
	Rank int    `json:"rank"`
	Text string `json:"text"`
}

type Step struct {
	Operation string
	Key, Size int
}

type Text struct{ Text string }

type Callback struct {
	Key    int
	Answer coracle.Answer
}

var leaked any

func (p *Pipe) Perform(step Step) (int, error) {
	text := strings.Repeat("x", step.Size)
	switch step.Operation {
	case "put":
		p.Rows.Set(step.Key, Row{step.Key, text})
	case "remove":
		p.Rows.Delete(step.Key)
	case "clear":
		p.Rows.Clear()
	case "emit":
		coracle.Emit(fmt.Sprint("topic/", step.Key), text)
	case "set_timer":
		coracle.After(time.Second, p.Echo, Text{text})
	case "cancel_timer":
		coracle.Cancel(p.Echo, Text{text})
	case "send":
		coracle.Send("link", "echo", Text{text}, coracle.Then(p.Answered, Callback{Key: step.Key}))
	case "log":
		log.Print(text)
	case "print":
		fmt.Println(text)
	case "keep":
		p.Text = text
	case "leak":
		leaked = &[1]any{leaked}
	default:
		return p.Inspect(step)
	}
	return step.Size, nil
}

func (p *Pipe) Inspect(step Step) (int, error) {
	switch step.Operation {
	case "get":
		return len(p.Rows.Get(step.Key).Text), nil
	case "scan":
		return len(p.Rows.Scan().From(step.Key).Limit(1).Rows()[0].Text), nil
	case "lookup":
		return len(p.Rows.By("rank", step.Key).Rows()[0].Text), nil
	case "miss":
		if !p.Rows.Has(step.Key) {
			return step.Size + p.Rows.Len(), nil
		}
	case "random":
		return rand.Read(make([]byte, step.Size))
	case "config":
		return len(coracle.Config("text")), nil
	case "caller":
		return len(coracle.Caller()), nil
	}
	return 0, errors.New(strings.Repeat("x", step.Size))
}

func (p *Pipe) Echo(given Text) string { return given.Text }

func (p *Pipe) Show(given Text) string { return given.Text }

func (p *Pipe) Reject(given Text) error { return errors.New(given.Text) }

func (p *Pipe) Answered(given Callback) { coracle.Emit("answered", given.Answer.Body) }

// Heap returns the bytes of all reachable objects.
func (p *Pipe) Heap() uint64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc
}

func (p *Pipe) Snapshot(sink io.Writer) error {
	_, err := io.WriteString(sink, p.Text)
	return err
}

func (p *Pipe) Restore(source io.Reader) error {
	_, err := io.Copy(io.Discard, source)
	return err
}

func main() {
	p := &Pipe{}
	coracle.Serve(p, coracle.Command(p.Perform), coracle.Command(p.Echo), coracle.Command(p.Reject),
		coracle.Query(p.Inspect), coracle.Query(p.Show), coracle.Query(p.Heap), coracle.Timer(p.Answered))
}
