// Runs the workload that libraries.py describes with go-zookeeper/zk.
//
// The library has only blocking calls, so goroutines send each batch. Their order is undefined: no write is
// conditional, and the versions of a batch are printed sorted.
package main

import (
	"fmt"
	"os"
	"sort"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

const (
	batch = 8
	pause = 100 * time.Millisecond
)

func check(err error) {
	if err != nil {
		fmt.Println("error", err)
		os.Exit(1)
	}
}

func watch(conn *zk.Conn, path string) {
	for {
		_, stat, events, err := conn.GetW(path)
		check(err)
		fmt.Println("watch", path, stat.Version)
		check((<-events).Err)
	}
}

func main() {
	timeoutMs, err := strconv.Atoi(os.Args[2])
	check(err)
	var connected atomic.Bool
	onEvent := func(event zk.Event) {
		if event.Type == zk.EventSession && connected.Load() {
			fmt.Println("state", event.State)
		} else if event.State == zk.StateHasSession {
			connected.Store(true)
		}
	}
	conn, _, err := zk.Connect(os.Args[1:2], time.Duration(timeoutMs)*time.Millisecond, zk.WithEventCallback(onEvent))
	check(err)
	go watch(conn, os.Args[3])
	go watch(conn, os.Args[4])
	for ; ; time.Sleep(pause) {
		versions := make([]int, batch)
		var replies sync.WaitGroup
		for i := range versions {
			replies.Add(1)
			go func(version *int) {
				defer replies.Done()
				stat, err := conn.Set(os.Args[3], nil, -1)
				check(err)
				*version = int(stat.Version)
			}(&versions[i])
		}
		replies.Wait()
		sort.Ints(versions)
		for _, version := range versions {
			fmt.Println("write", version)
		}
	}
}
