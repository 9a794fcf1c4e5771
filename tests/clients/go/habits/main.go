// What only Go has, on the fsm `probe`. It takes the token and the first node's address. See tests/habits.rs.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	coracle "coracle.dev/client"
)

const patience = time.Minute

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// optionsFor passes the token explicitly, because the token of the context goes only to the context's addresses.
func optionsFor(endpoints ...string) coracle.Options {
	return coracle.Options{Endpoints: endpoints, Token: os.Args[1], Timeout: patience}
}

func add(ctx context.Context, probe *coracle.Fsm) (total int, err error) {
	_, err = probe.Command(ctx, "add", map[string]int{"n": 1}, &total)
	return total, err
}

// cancelled calls are applied only if they are told that they may be, and give no other call their answer.
func cancelled(probe *coracle.Fsm) {
	var calls sync.WaitGroup
	var mutex sync.Mutex
	answers, unknown := map[int]bool{}, 0
	for at := range 500 {
		calls.Add(1)
		go func() {
			defer calls.Done()
			ctx, cancel := context.WithTimeout(context.Background(), time.Duration(at*at)*time.Microsecond)
			defer cancel()
			total, err := add(ctx, probe)
			mutex.Lock()
			defer mutex.Unlock()
			switch {
			case errors.Is(err, coracle.ErrUnknown):
				unknown++
			case err == nil && !answers[total]:
				answers[total] = true
			case !errors.Is(err, coracle.ErrNotApplied) || !errors.Is(err, context.DeadlineExceeded):
				log.Fatalf("a call has got %d, %v", total, err)
			}
		}()
	}
	calls.Wait()
	total, err := add(context.Background(), probe)
	check(err)
	if applied := total - 1; applied < len(answers) || applied > len(answers)+unknown {
		log.Fatalf("%d calls are applied, of %d that were answered and %d unknown", applied, len(answers), unknown)
	}
}

// exact results keep their numbers, and a float64 where that alters nothing.
func exact() {
	type inner struct{ Any any }
	var got struct {
		inner
		List   []any
		ByName map[string]inner
		Number json.Number
	}
	check(coracle.Unmarshal([]byte(`{"Any":7,"ByName":{"a":{"Any":{"n":1.50}}},"Number":1,"List":[0.1,9007199254740992,1e22,-0.0,
		9007199254740993,1234567890123456800,9223372036854775808,0.10000000000000000001,1e400,1e-400]}`), &got))
	var kinds []string
	for _, it := range append(got.List, got.Any, got.ByName["a"].Any.(map[string]any)["n"], got.Number) {
		kinds = append(kinds, fmt.Sprintf("%T", it)[:1])
	}
	if said := strings.Join(kinds, ""); said != "ffffjjjjjjffj" {
		log.Fatalf("the numbers are float64 (f) and json.Number (j) so: %s", said)
	}
}

// hurried callers, who have less time than an attempt, leave a node that answers only what it knows by itself.
func hurried(node string) {
	cutOff := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		if request.URL.Path != "/v1/members" {
			<-request.Context().Done()
		}
	}))
	defer cutOff.Close()
	client, err := coracle.Connect(optionsFor(cutOff.URL, node))
	check(err)
	defer client.Close()
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); {
		ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
		_, err = client.ListFsms(ctx)
		if cancel(); err == nil {
			return
		}
	}
	log.Fatalf("callers stay with a node that gives no answer: %v", err)
}

// gathered queries get their own outcomes and see what was written before, also from a node that takes no batches.
func gathered(node string, takesBatches bool) {
	const callers, rounds = 64, 20
	target, err := url.Parse(node)
	check(err)
	var lone atomic.Int64
	forward := httputil.NewSingleHostReverseProxy(target)
	proxy := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
		if strings.Contains(request.URL.Path, "/call/") {
			lone.Add(1)
		}
		// Without the members, the client stays with the proxy.
		if request.URL.Path == "/v1/members" || !takesBatches && strings.HasSuffix(request.URL.Path, "/queries") {
			http.NotFound(answer, request)
			return
		}
		forward.ServeHTTP(answer, request)
	}))
	defer proxy.Close()
	client, err := coracle.Connect(optionsFor(proxy.URL))
	check(err)
	defer client.Close()
	ctx, probe := context.Background(), client.Fsm("probe")
	var all sync.WaitGroup
	for caller := range callers {
		all.Add(1)
		go func() {
			defer all.Done()
			key := fmt.Sprint("gathered ", caller)
			for round := range rounds {
				written, read := fmt.Sprintf("%d\n\"ö\" %d %t", caller, round, takesBatches), ""
				put, err := probe.Command(ctx, "put", map[string]string{"key": key, "value": written}, nil)
				check(err)
				if seen, err := probe.Query(ctx, "get", map[string]string{"key": key}, &read); err != nil || read != written || seen < put {
					log.Fatalf("%q was written at %d, and %q read at %d: %v", written, put, read, seen, err)
				}
			}
			for method, wanted := range map[string]error{"reached": coracle.ErrNotYet, "add": coracle.ErrBadCall, "absent": coracle.ErrBadCall} {
				args := map[string]map[string]int{"reached": {"total": 1 << 30}, "add": {"n": 1}}[method]
				if _, err := probe.Query(ctx, method, args, nil); !errors.Is(err, wanted) {
					log.Fatalf("the query %s has got %v", method, err)
				}
			}
		}()
	}
	all.Wait()
	if takesBatches && lone.Load() > callers*rounds {
		log.Fatalf("%d queries went alone", lone.Load())
	}
}

// forwarded queries do not queue up for a node that answers four of each batch, as one without a replica does.
func forwarded() {
	const callers, answers, roundTrip = 64, 4, 100 * time.Millisecond
	var batched sync.Map
	node := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
		body, err := io.ReadAll(request.Body)
		check(err)
		time.Sleep(roundTrip)
		answer.Header().Set("Coracle-Index", "1")
		if !strings.HasSuffix(request.URL.Path, "/queries") {
			return
		}
		for at, call := range strings.Split(strings.TrimSpace(string(body)), "\n") {
			if _, isRepeated := batched.LoadOrStore(call, true); isRepeated {
				log.Fatalf("the query %s has waited for a second batch", call)
			}
			if at < answers {
				fmt.Fprintf(answer, "{\"line\":%d,\"index\":1}\n", at+1)
			}
		}
	}))
	defer node.Close()
	client, err := coracle.Connect(optionsFor(node.URL))
	check(err)
	defer client.Close()
	var all sync.WaitGroup
	for caller := range callers {
		all.Add(1)
		go func() {
			defer all.Done()
			_, err := client.Fsm("probe").Query(context.Background(), "get", map[string]int{"key": caller}, nil)
			check(err)
		}()
	}
	all.Wait()
}

// abandoned batches end with their last caller, and not only when the time for an attempt is up.
func abandoned() {
	const loneQueries = 2
	came, ended := make(chan string, 100), make(chan string, 100)
	node := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		if request.Method == http.MethodPost {
			// The server notices a closed connection only behind the body.
			io.Copy(io.Discard, request.Body)
			came <- request.URL.Path
			<-request.Context().Done()
			ended <- request.URL.Path
		}
	}))
	defer node.Close()
	client, err := coracle.Connect(optionsFor(node.URL))
	check(err)
	defer client.Close()
	probe := client.Fsm("probe")
	for range loneQueries {
		go probe.Query(context.Background(), "get", nil, nil)
		<-came
	}
	ctx, cancel := context.WithCancel(context.Background())
	go probe.Query(ctx, "get", nil, nil)
	<-came
	cancel()
	select {
	case path := <-ended:
		if !strings.HasSuffix(path, "/queries") {
			log.Fatalf("%s has ended in place of the batch", path)
		}
	case <-time.After(patience / 6):
		log.Fatal("a batch goes on without a caller")
	}
}

// unanswered commands with a key stay in doubt. Go's transport would send an empty one again, and hide the first attempt.
func unanswered() {
	var isLost atomic.Bool
	node := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
		if request.Header.Get("Idempotency-Key") != "k" {
			return
		}
		if !isLost.Swap(true) {
			panic(http.ErrAbortHandler)
		}
		answer.WriteHeader(http.StatusForbidden)
		io.WriteString(answer, `{"type":"forbidden","outcome":"not_applied"}`)
	}))
	defer node.Close()
	client, err := coracle.Connect(optionsFor(node.URL))
	check(err)
	defer client.Close()
	// It takes the connection on which the client has asked for the members.
	if _, _, err := client.Fsm("probe").ApplyWithKey(context.Background(), nil, "k"); !errors.Is(err, coracle.ErrUnknown) {
		log.Fatalf("a command whose answer was lost has got %v", err)
	}
}

// settle waits until only so many goroutines are left.
func settle(count int, what string) {
	for deadline := time.Now().Add(patience); runtime.NumGoroutine() > count; time.Sleep(50 * time.Millisecond) {
		if runtime.GC(); time.Now().After(deadline) {
			log.Fatalf("%d goroutines outlast %s", runtime.NumGoroutine()-count, what)
		}
	}
}

// forgotten leaves a client and a watcher behind without closing them.
func forgotten() {
	client, err := coracle.Connect(coracle.Options{Timeout: patience})
	check(err)
	_, err = client.Fsm("probe").Watch(context.Background(), coracle.WatchOptions{})
	check(err)
}

func main() {
	exact()
	before := runtime.NumGoroutine()
	client, err := coracle.Connect(coracle.Options{Timeout: patience})
	check(err)
	if strings.Contains(fmt.Sprintf("%v %+v %#v", client, client, client), os.Args[1]) {
		log.Fatal("a client that is logged shows its token")
	}
	probe := client.Fsm("probe")
	cancelled(probe)
	for _, empty := range []coracle.WatchOptions{{Topics: []string{}}, {Prefixes: []string{}}} {
		if _, err := probe.Watch(context.Background(), empty); !errors.Is(err, coracle.ErrBadCall) {
			log.Fatalf("a watch with an empty selection: %v", err)
		}
	}

	watcher, err := probe.Watch(context.Background(), coracle.WatchOptions{})
	check(err)
	client.Close()
	settle(before, "a client that is closed")
	runtime.KeepAlive(watcher)

	forgotten()
	settle(before, "a client and a watcher that are garbage")

	hurried(os.Args[2])
	gathered(os.Args[2], true)
	gathered(os.Args[2], false)
	forwarded()
	abandoned()
	unanswered()
	slowLookup()
}
