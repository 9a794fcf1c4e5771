package coracle

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// What a node applies in one step. It would forget the first answers of a larger batch before they have arrived.
	maxBatch      = 256
	maxBatchBytes = 250 << 10
	maxQueued     = 1 << 20
	// After so long an unused session is given up, since the fsm may have ended it.
	sessionIdle = time.Minute
	packedType  = "application/x-coracle-packed"
)

// The layout is in docs/internals/wire-format.md.
const (
	lengthBytes, frameBytes, answersBytes, answerBytes                     = 4, 9, 29, 13
	kindAnswers, kindProblem                                               = 3, 4
	statusOk, statusRefused, statusFailed, statusForgotten, statusReplayed = 0, 1, 2, 3, 4
)

// The states of a job.
const (
	queued int32 = iota
	taken
	// The caller has its outcome, or has gone.
	over
)

var le = binary.LittleEndian

type outcome struct {
	reply []byte
	index uint64
	err   error
}

type job struct {
	command  []byte
	deadline time.Time
	state    atomic.Int32
	outcome  outcome
	told     chan struct{}
}

func (j *job) end(o outcome) {
	if j.state.Swap(over) != over {
		j.outcome = o
		close(j.told)
	}
}

func (j *job) isOver() bool { return j.state.Load() == over }

// lane has the commands for one fsm. It gathers them into batches, numbers them in a session, and repeats them until
// they are answered. One batch is on its way at a time, and the calls that come meanwhile make the next one.
type lane struct {
	client    *Client
	fsm, path string

	mutex     sync.Mutex
	queue     []*job
	isRunning bool
	// Why the batch on its way does not get on, if that is so.
	lastProblem atomic.Pointer[problem]

	// While it is running, only the goroutine of drain uses the rest.
	session  string
	answered uint64
	used     time.Time
	// Whether the commands without an answer may have been applied.
	inDoubt bool
}

var overtaken = &problem{code: "busy", detail: "earlier commands of this client took all of its time"}

// isIdle tells whether it has nothing that a new lane would lack.
func (l *lane) isIdle() bool {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return !l.isRunning && time.Since(l.used) > sessionIdle
}

// apply repeats a command for the client's timeout, or until then if that is later.
func (l *lane) apply(ctx context.Context, command []byte, until time.Time) outcome {
	if p := l.client.stopped(ctx); p != nil {
		return outcome{err: p.err(false)}
	}
	j := &job{command: command, deadline: time.Now().Add(l.client.timeout), told: make(chan struct{})}
	var late <-chan time.Time
	if !until.IsZero() {
		if until.After(j.deadline) {
			j.deadline = until
		}
		// Commands before it may have more time than it has.
		late = time.After(time.Until(j.deadline))
	}
	l.mutex.Lock()
	if len(l.queue) >= maxQueued {
		l.mutex.Unlock()
		detail := fmt.Sprintf("%d commands wait in this client; make fewer calls at once", maxQueued)
		return outcome{err: (&problem{code: "busy", detail: detail}).err(false)}
	}
	l.queue = append(l.queue, j)
	if !l.isRunning {
		l.isRunning = true
		go l.drain()
	}
	l.mutex.Unlock()
	for {
		select {
		case <-j.told:
			return j.outcome
		case <-late:
			if j.state.CompareAndSwap(queued, over) {
				return outcome{err: cmp.Or(l.lastProblem.Load(), overtaken).err(false)}
			}
		case <-ctx.Done():
			if was := j.state.Swap(over); was != over {
				return outcome{err: cancelled(ctx.Err()).err(was == taken)}
			}
			<-j.told
			return j.outcome
		}
	}
}

func (l *lane) drain() {
	for {
		// Callers that were just answered can join the batch.
		runtime.Gosched()
		jobs, more := l.take()
		if !more {
			return
		}
		if time.Since(l.used) > sessionIdle {
			l.session = ""
		}
		l.inDoubt = false
		rest, p := l.conclude(jobs)
		l.used = time.Now()
		for _, j := range rest {
			// Nobody knows which numbers are used up.
			l.session = ""
			j.end(outcome{err: p.err(l.inDoubt)})
		}
	}
}

func (l *lane) take() (jobs []*job, more bool) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	count, size, first := 0, 0, l.queue[:min(len(l.queue), maxBatch)]
	jobs = make([]*job, 0, len(first))
	for _, j := range first {
		if size += lengthBytes + len(j.command); count > 0 && size > maxBatchBytes {
			break
		}
		count++
		if j.state.CompareAndSwap(queued, taken) {
			jobs = append(jobs, j)
		}
	}
	clear(l.queue[:count])
	if l.isRunning = count > 0; count == len(l.queue) && cap(l.queue) <= 2*maxBatch {
		// The next batch needs the same room.
		l.queue = l.queue[:0]
	} else {
		l.queue = l.queue[count:]
	}
	return jobs, l.isRunning
}

// conclude gives jobs their answers, and says what is wrong with the rest.
func (l *lane) conclude(jobs []*job) ([]*job, *problem) {
	c, pause, isRenewed := l.client, firstPause, false
	p := overtaken
	defer l.lastProblem.Store(nil)
	for c.life.Err() == nil {
		now := time.Now()
		for _, j := range jobs {
			if !now.Before(j.deadline) {
				j.end(outcome{err: p.err(l.inDoubt)})
			}
		}
		if !l.inDoubt {
			// Otherwise each has to keep its number.
			jobs = slices.DeleteFunc(jobs, (*job).isOver)
		}
		var deadline time.Time
		for _, j := range jobs {
			if !j.isOver() && (deadline.IsZero() || j.deadline.Before(deadline)) {
				deadline = j.deadline
			}
		}
		if deadline.IsZero() {
			return jobs, p
		}
		c.discover(c.life, deadline)
		count, failed := l.attempt(jobs, deadline)
		if jobs = jobs[count:]; failed == nil {
			continue
		}
		l.lastProblem.Store(failed)
		switch p = failed; {
		case p.code == "too-large" && !l.inDoubt:
			// The batch has ended before this command, which has used no number.
			jobs[0].end(outcome{err: p.err(false)})
		case p.code == "session-ended" && !l.inDoubt && !isRenewed:
			l.session, isRenewed = "", true
		case !p.retryable:
			return jobs, p
		case count == 0:
			c.sleep(c.life, min(pause, time.Until(deadline)))
			pause = min(2*pause, longestPause)
		}
	}
	return jobs, closed
}

// attempt opens a session, or else sends the jobs. It says how many are answered, and why not all.
func (l *lane) attempt(jobs []*job, deadline time.Time) (count int, p *problem) {
	c, headers := l.client, map[string]string{"Content-Type": packedType}
	a := attempt{endpoint: c.route(l.fsm, true), fsm: l.fsm, method: http.MethodPost, path: l.path, headers: headers, deadline: deadline}
	if l.session == "" {
		heard := c.send(c.life, a)
		if heard.problem != nil {
			return 0, heard.problem
		}
		if l.session, l.answered = heard.header.Get("Coracle-Session"), 0; l.session == "" {
			return 0, lost("%s has opened no session", a.endpoint)
		}
		return 0, nil
	}
	headers["Coracle-Session"], headers["Coracle-Omitted"] = l.session, strconv.FormatUint(l.answered, 10)
	if !l.inDoubt {
		headers["Coracle-First-Attempt"] = "true"
	}
	size := lengthBytes
	for _, j := range jobs {
		size += lengthBytes + len(j.command)
	}
	a.body, a.replies = le.AppendUint32(make([]byte, 0, size), uint32(len(jobs))), len(jobs)
	for _, j := range jobs {
		a.body = append(le.AppendUint32(a.body, uint32(len(j.command))), j.command...)
	}
	heard := c.send(c.life, a)
	if p = heard.problem; heard.status == http.StatusOK {
		count, p = l.deliver(jobs, a, heard)
	}
	l.answered += uint64(count)
	if p != nil {
		// A proxy may have sent it to another node before, and tells only what the last one has said.
		l.inDoubt = l.inDoubt || p.unknown || p.retryable && heard.isRelayed()
		if p.retryable {
			c.nodes.moveOn(a.endpoint)
		}
	}
	return count, p
}

// deliver hands out the answers that have come, also if the response broke off behind them.
func (l *lane) deliver(jobs []*job, a attempt, heard answer) (count int, p *problem) {
	for rest := heard.body; len(rest) >= frameBytes; {
		kind, end := rest[frameBytes-1], frameBytes-1+uint64(le.Uint32(rest))
		if end < frameBytes || end > uint64(len(rest)) {
			break
		}
		frame := rest[frameBytes:end]
		rest = rest[end:]
		if kind == kindProblem && len(frame) >= lengthBytes {
			heard.problem = readProblem(frame[lengthBytes:], http.StatusOK)
		}
		if kind != kindAnswers || len(frame) < answersBytes {
			continue
		}
		left := le.Uint32(frame[answersBytes-lengthBytes:])
		if left > 0 {
			l.client.nodes.learn(a, le.Uint64(frame))
		}
		for frame = frame[answersBytes:]; left > 0 && count < len(jobs) && len(frame) >= answerBytes; left-- {
			end := answerBytes + uint64(le.Uint32(frame[answerBytes-lengthBytes:]))
			if end > uint64(len(frame)) {
				return count, lost("the answer is not that of a Coracle node")
			}
			jobs[count].end(readOutcome(frame[0], le.Uint64(frame[1:]), frame[answerBytes:end:end]))
			frame, count = frame[end:], count+1
		}
	}
	switch {
	case count == len(jobs):
		return count, nil
	case heard.problem != nil:
		return count, heard.problem
	}
	return count, lost("the answer broke off")
}

func readOutcome(status byte, index uint64, reply []byte) outcome {
	var p *problem
	switch status {
	case statusOk, statusReplayed:
		return outcome{reply: reply, index: index}
	case statusRefused:
		p = &problem{code: "refused", reply: string(reply), index: index}
	case statusFailed:
		p = readProblem(reply, http.StatusOK)
	case statusForgotten:
		p = &problem{code: "forgotten", detail: "the command had its turn, and its answer is no longer kept", unknown: true}
	default:
		p = lost("the answer has the status %d; take the library of the nodes' release", status)
	}
	return outcome{index: p.index, err: p.err(p.unknown)}
}
