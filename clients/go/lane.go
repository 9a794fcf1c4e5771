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
	// The most that a node applies in one step. With a larger batch, the node would discard the first results before
	// the client has received them.
	maxBatch      = 256
	maxBatchBytes = 250 << 10
	maxQueued     = 1 << 20
	// A session that is idle for this long is abandoned, because the fsm may have expired it.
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
	// The caller has received the outcome or has cancelled.
	finished
)

var le = binary.LittleEndian

type outcome struct {
	reply []byte
	index uint64
	err   error
}

type job struct {
	command    []byte
	deadline   time.Time
	state      atomic.Int32
	outcome    outcome
	completion chan struct{}
}

func (j *job) end(o outcome) {
	if j.state.Swap(finished) != finished {
		j.outcome = o
		close(j.completion)
	}
}

func (j *job) isFinished() bool { return j.state.Load() == finished }

// A lane is a queue of commands for one fsm. It batches the commands, numbers them in a session, and retries them until
// they are answered. One batch is in flight at a time, and calls made in the meantime form the next batch.
type lane struct {
	client    *Client
	fsm, path string

	mutex     sync.Mutex
	queue     []*job
	isRunning bool
	// The latest error of the batch in flight, or nil.
	lastProblem atomic.Pointer[problem]

	// While isRunning is true, only the drain goroutine accesses the following fields.
	session  string
	answered uint64
	used     time.Time
	// Whether the commands without an answer may have been applied.
	inDoubt bool
}

var queueTimeout = &problem{code: "busy", detail: "timed out waiting for earlier commands of this client"}

// isIdle reports whether the lane has neither commands nor a live session, and so can be discarded.
func (l *lane) isIdle() bool {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return !l.isRunning && time.Since(l.used) > sessionIdle
}

// apply queues a command and waits for its outcome. Retries end after the client's timeout, or at until if that is
// later.
func (l *lane) apply(ctx context.Context, command []byte, until time.Time) outcome {
	if p := l.client.stopped(ctx); p != nil {
		return outcome{err: p.err(false)}
	}
	j := &job{command: command, deadline: time.Now().Add(l.client.timeout), completion: make(chan struct{})}
	var late <-chan time.Time
	if !until.IsZero() {
		if until.After(j.deadline) {
			j.deadline = until
		}
		// Commands ahead in the queue may have later deadlines, so this command needs its own timer.
		late = time.After(time.Until(j.deadline))
	}
	l.mutex.Lock()
	if len(l.queue) >= maxQueued {
		l.mutex.Unlock()
		detail := fmt.Sprintf("%d commands are already queued in this client; make fewer calls at once", maxQueued)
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
		case <-j.completion:
			return j.outcome
		case <-late:
			if j.state.CompareAndSwap(queued, finished) {
				return outcome{err: cmp.Or(l.lastProblem.Load(), queueTimeout).err(false)}
			}
		case <-ctx.Done():
			if was := j.state.Swap(finished); was != finished {
				return outcome{err: cancelled(ctx.Err()).err(was == taken)}
			}
			<-j.completion
			return j.outcome
		}
	}
}

func (l *lane) drain() {
	for {
		// Yield, so that callers that just received a result can join this batch.
		runtime.Gosched()
		jobs, more := l.take()
		if !more {
			return
		}
		if time.Since(l.used) > sessionIdle {
			l.session = ""
		}
		l.inDoubt = false
		rest, p := l.sendBatch(jobs)
		l.used = time.Now()
		for _, j := range rest {
			// The session cannot be reused, because it is unknown which sequence numbers were consumed.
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
		// Reuse the slice for the next batch.
		l.queue = l.queue[:0]
	} else {
		l.queue = l.queue[count:]
	}
	return jobs, l.isRunning
}

// sendBatch sends jobs with retries. It returns the jobs that remain unanswered, and the reason.
func (l *lane) sendBatch(jobs []*job) ([]*job, *problem) {
	c, pause, isRenewed := l.client, minBackoff, false
	p := queueTimeout
	defer l.lastProblem.Store(nil)
	for c.lifetime.Err() == nil {
		now := time.Now()
		for _, j := range jobs {
			if !now.Before(j.deadline) {
				j.end(outcome{err: p.err(l.inDoubt)})
			}
		}
		if !l.inDoubt {
			// Abandoned jobs can be dropped only if none was applied, because positions are sequence numbers.
			jobs = slices.DeleteFunc(jobs, (*job).isFinished)
		}
		var deadline time.Time
		for _, j := range jobs {
			if !j.isFinished() && (deadline.IsZero() || j.deadline.Before(deadline)) {
				deadline = j.deadline
			}
		}
		if deadline.IsZero() {
			return jobs, p
		}
		c.discover(c.lifetime, deadline)
		count, failed := l.attempt(jobs, deadline)
		if jobs = jobs[count:]; failed == nil {
			continue
		}
		l.lastProblem.Store(failed)
		switch p = failed; {
		case p.code == "too-large" && !l.inDoubt:
			// The node stopped at this command, which has not consumed a sequence number.
			jobs[0].end(outcome{err: p.err(false)})
		case p.code == "session-ended" && !l.inDoubt && !isRenewed:
			l.session, isRenewed = "", true
		case !p.retryable:
			return jobs, p
		case count == 0:
			c.sleep(c.lifetime, min(pause, time.Until(deadline)))
			pause = min(2*pause, maxBackoff)
		}
	}
	return jobs, closed
}

// attempt opens a session if there is none, and otherwise sends the jobs. It returns the number of answered jobs, and
// the problem that stopped the rest.
func (l *lane) attempt(jobs []*job, deadline time.Time) (count int, p *problem) {
	c, headers := l.client, map[string]string{"Content-Type": packedType}
	a := attempt{
		endpoint: c.route(l.fsm, true), fsm: l.fsm, method: http.MethodPost, path: l.path, headers: headers,
		deadline: deadline,
	}
	if l.session == "" {
		resp := c.send(c.lifetime, a)
		if resp.problem != nil {
			return 0, resp.problem
		}
		if l.session, l.answered = resp.header.Get("Coracle-Session"), 0; l.session == "" {
			return 0, noResponse("%s did not open a session", a.endpoint)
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
	resp := c.send(c.lifetime, a)
	if p = resp.problem; resp.status == http.StatusOK {
		count, p = l.deliver(jobs, a, resp)
	}
	l.answered += uint64(count)
	if p != nil {
		// A proxy may have tried another node first, and reports only the last node's response.
		l.inDoubt = l.inDoubt || p.unknown || p.retryable && resp.isRelayed()
		if p.retryable {
			c.nodes.markFailed(a.endpoint)
		}
	}
	return count, p
}

// deliver completes the jobs whose results have arrived, even if the rest of the response is truncated.
func (l *lane) deliver(jobs []*job, a attempt, resp attemptResult) (count int, p *problem) {
	for rest := resp.body; len(rest) >= frameBytes; {
		kind, end := rest[frameBytes-1], frameBytes-1+uint64(le.Uint32(rest))
		if end < frameBytes || end > uint64(len(rest)) {
			break
		}
		frame := rest[frameBytes:end]
		rest = rest[end:]
		if kind == kindProblem && len(frame) >= lengthBytes {
			resp.problem = readProblem(frame[lengthBytes:], http.StatusOK)
		}
		if kind != kindAnswers || len(frame) < answersBytes {
			continue
		}
		left := le.Uint32(frame[answersBytes-lengthBytes:])
		if left > 0 {
			l.client.nodes.recordLeader(a, le.Uint64(frame))
		}
		for frame = frame[answersBytes:]; left > 0 && count < len(jobs) && len(frame) >= answerBytes; left-- {
			end := answerBytes + uint64(le.Uint32(frame[answerBytes-lengthBytes:]))
			if end > uint64(len(frame)) {
				return count, noResponse("the response is not from a Coracle node")
			}
			jobs[count].end(readOutcome(frame[0], le.Uint64(frame[1:]), frame[answerBytes:end:end]))
			frame, count = frame[end:], count+1
		}
	}
	switch {
	case count == len(jobs):
		return count, nil
	case resp.problem != nil:
		return count, resp.problem
	}
	return count, noResponse("the response was interrupted")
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
		p = &problem{
			code: "forgotten", detail: "the command was processed, but its result is no longer stored", unknown: true,
		}
	default:
		p = noResponse("the response has the unknown status %d; use the client library of the nodes' release", status)
	}
	return outcome{index: p.index, err: p.err(p.unknown)}
}
