// Holds the sessions that holders.py describes with go-zookeeper/zk.
package main

import (
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

const pause = 250 * time.Millisecond

var states = map[zk.State]string{zk.StateHasSession: "connected", zk.StateDisconnected: "disconnected", zk.StateExpired: "expired"}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func work(conn *zk.Conn, name string, writes bool) {
	for {
		time.Sleep(pause)
		start := time.Now()
		var err error
		if writes {
			_, err = conn.Set("/", nil, -1)
		} else if _, _, err = conn.Exists("/"); err == nil {
			fmt.Println(name, "read", time.Since(start).Milliseconds())
		}
		if err != nil {
			log.Println(name, err)
		}
	}
}

func main() {
	for _, session := range os.Args[1:] {
		fields := strings.Split(session, ",")
		name := fields[0]
		timeout, err := time.ParseDuration(fields[2] + "ms")
		check(err)
		conn, _, err := zk.Connect(fields[1:2], timeout, zk.WithEventCallback(func(event zk.Event) {
			if state, ok := states[event.State]; ok {
				fmt.Println(name, state)
			}
		}))
		check(err)
		if fields[4] == "global" {
			_, err = conn.Create("/"+name, nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
			check(err)
		}
		fmt.Println(name, "ready")
		if fields[3] != "idle" {
			go work(conn, name, fields[3] == "write")
		}
	}
	select {}
}
