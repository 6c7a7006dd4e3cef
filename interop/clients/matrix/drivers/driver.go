// Drives go-zookeeper/zk. ../driver.py defines the protocol.
package main

import (
	"fmt"
	"os"
	"time"

	"github.com/go-zookeeper/zk"
)

func call(conn *zk.Conn, op, path string, data []byte) (any, error) {
	acl := zk.WorldACL(zk.PermAll)
	switch op {
	case "ephemeral":
		return conn.Create(path+"/e", data, zk.FlagEphemeral, acl)
	case "create":
		return conn.Create(path+"/n", data, zk.FlagSequence, acl)
	case "set":
		stat, err := conn.Set(path, data, -1)
		if err != nil {
			return nil, err
		}
		return stat.DataLength, nil
	case "get":
		value, _, err := conn.Get(path)
		return string(value), err
	}
	results, err := conn.Multi(
		&zk.CreateRequest{Path: path + "/n", Data: []byte{}, Acl: acl, Flags: zk.FlagSequence},
		&zk.SetDataRequest{Path: path, Data: data, Version: -1})
	if err != nil {
		return nil, err
	}
	return results[0].String, nil
}

func main() {
	timeout, _ := time.ParseDuration(os.Args[2] + "ms")
	conn, _, err := zk.Connect([]string{os.Args[1]}, timeout, zk.WithEventCallback(func(event zk.Event) {
		if event.State == zk.StateHasSession {
			fmt.Println("ready")
		}
	}))
	if err != nil {
		panic(err)
	}
	for {
		var op, path string
		var size int
		if _, err := fmt.Scanln(&op, &path, &size); err != nil {
			return
		}
		go func() {
			if value, err := call(conn, op, path, make([]byte, size)); err != nil {
				fmt.Println(path, "error", err)
			} else {
				fmt.Println(path, "ok", value)
			}
		}()
	}
}
