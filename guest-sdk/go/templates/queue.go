package main

import (
	"errors"
	"machine/coracle"
	"time"
)

const maxTries = 3

// Queue has jobs. One that is not done in time is given out again, three times at most.
type Queue struct {
	Ready   []Job       `json:"ready"`
	Taken   map[int]Job `json:"taken"`
	Dead    []string    `json:"dead"`
	Tickets int         `json:"tickets"`
}

type Job struct {
	Job   string `json:"job"`
	Tries int    `json:"tries"`
}

type Taken struct {
	Job    string `json:"job"`
	Ticket int    `json:"ticket"`
	Tries  int    `json:"tries"`
}

type Stats struct {
	Dead  int `json:"dead"`
	Ready int `json:"ready"`
	Taken int `json:"taken"`
}

// Try names one try of a job, so that a late worker cannot finish that of another.
type Try struct{ Ticket int }

type Lease struct {
	Seconds float64 `default:"30"`
}

func (q *Queue) Push(args struct{ Job string }) int {
	q.offer(Job{Job: args.Job})
	return len(q.Ready)
}

func (q *Queue) Take(lease Lease) (Taken, error) {
	if len(q.Ready) == 0 {
		return Taken{}, coracle.Wait("ready")
	}
	job := q.Ready[0]
	job.Tries++
	q.Tickets = next(q.Tickets)
	q.Ready, q.Taken[q.Tickets] = q.Ready[1:], job
	coracle.After(coracle.Seconds(lease.Seconds), q.Expire, Try{q.Tickets})
	return Taken{job.Job, q.Tickets, job.Tries}, nil
}

func (q *Queue) Done(try Try) error {
	job, found := q.Taken[try.Ticket]
	if !found {
		return errors.New("too late: the ticket has expired")
	}
	delete(q.Taken, try.Ticket)
	coracle.Cancel(q.Expire, try)
	coracle.Emit("done", job.Job)
	return nil
}

func (q *Queue) Expire(try Try) {
	job := q.Taken[try.Ticket]
	delete(q.Taken, try.Ticket)
	if job.Tries < maxTries {
		q.offer(job)
		return
	}
	q.Dead = append(q.Dead, job.Job)
	coracle.Emit("dead", job.Job)
}

func (q *Queue) Revive() int {
	dead := q.Dead
	q.Dead = []string{}
	for _, job := range dead {
		q.offer(Job{Job: job})
	}
	return len(dead)
}

func (q *Queue) Stats() Stats { return Stats{len(q.Dead), len(q.Ready), len(q.Taken)} }

func (q *Queue) DeadLetters() []string { return q.Dead }

func (q *Queue) offer(job Job) {
	q.Ready = append(q.Ready, job)
	coracle.Emit("ready", job.Job)
}

// next returns the ticket after last. A restore brings an old count back, but the log's index and the microseconds go on.
func next(last int) int {
	return max(last+1, int(coracle.Index())+int(time.Now().UnixMicro()))
}

func main() {
	q := &Queue{Ready: []Job{}, Taken: map[int]Job{}, Dead: []string{}}
	coracle.Serve(q,
		coracle.Command(q.Push).Doc("Adds a job, and returns how many are ready."),
		coracle.Command(q.Take).Doc("Gives out the oldest job for some seconds."),
		coracle.Command(q.Done).Doc("Finishes a job that was taken."),
		coracle.Command(q.Revive).Doc("Makes the dead jobs ready again, and returns how many they are."),
		coracle.Timer(q.Expire),
		coracle.Query(q.Stats),
		coracle.Query(q.DeadLetters),
		coracle.Event[string]("ready"),
		coracle.Event[string]("done"),
		coracle.Event[string]("dead"),
	)
}
