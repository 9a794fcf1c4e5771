//go:build etcd

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
)

var ctx = context.Background()

type etcd struct{ *clientv3.Client }

func connect() store {
	return etcd{must(clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: time.Minute}))}
}

func (e etcd) put(key, value string) { must(e.Put(ctx, key, value)) }

func (e etcd) watch(key string) func() {
	changes := e.Watch(ctx, key, clientv3.WithCreatedNotify())
	if !(<-changes).Created {
		check(errors.New("the watch has not begun"))
	}
	return func() {
		if change := <-changes; len(change.Events) != 1 {
			check(fmt.Errorf("want one event, not %v", change))
		}
	}
}

func (e etcd) mutex() (lock, unlock func()) {
	mutex := concurrency.NewMutex(must(concurrency.NewSession(e.Client)), fmt.Sprint("lock/", os.Getpid()))
	return func() { check(mutex.Lock(ctx)) }, func() { check(mutex.Unlock(ctx)) }
}
