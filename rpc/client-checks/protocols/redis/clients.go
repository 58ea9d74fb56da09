package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/tenantry/tenantry/rpc/server/tlstest"
)

// client is a library, or redis-cli.
type client struct {
	name string
	near bool // has a near cache, which is on
	connect
	// do is the current connection.
	do run
}

// run runs a command, such as "get KEY", and returns its reply as JSON.
type run func(command string) (string, error)

// connect connects to a port of 127.0.0.1 with TLS. An error may also come from the first command.
type connect func(port, password string, ca *tlstest.Authority) (run, error)

func clients() []*client {
	const folder = "rpc/client-checks/protocols/redis/"
	return []*client{
		{name: "redis-cli", connect: redisCLI},
		{name: "go-redis", near: true, connect: goRedis},
		{name: "rueidis", near: true, connect: connectRueidis},
		{name: "node-redis", near: true, connect: process("node", folder+"client.js", "redis")},
		{name: "ioredis", connect: process("node", folder+"client.js", "ioredis")},
		{name: "python3-redis", connect: process("/usr/bin/python3", folder+"client.py")},
	}
}

// timeout limits a command. A busy machine can be very slow.
const timeout = 20 * time.Second

// redisCLI starts a process for each command. In a script, redis-cli ends when its connection does.
func redisCLI(port, password string, ca *tlstest.Authority) (run, error) {
	return func(command string) (string, error) {
		flags := []string{"--json", "-p", port, "--tls", "--cacert", ca.File}
		cmd := exec.Command("redis-cli", append(flags, strings.Fields(command)...)...)
		cmd.Env = append(os.Environ(), "REDISCLI_AUTH="+password)
		reply, err := cmd.CombinedOutput()
		return checkReply(string(reply), err)
	}, nil
}

// process starts a process that answers each line of its input with a line. It ends with this one.
func process(command ...string) connect {
	return func(port, password string, ca *tlstest.Authority) (run, error) {
		cmd := exec.Command(command[0], append(command[1:], port, password, ca.File)...)
		in, inErr := cmd.StdinPipe()
		out, outErr := cmd.StdoutPipe()
		cmd.Stderr = os.Stderr
		if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
			return nil, err
		}
		lines := bufio.NewReader(out)
		return func(command string) (string, error) {
			stop := time.AfterFunc(timeout, func() { _ = cmd.Process.Kill() })
			defer stop.Stop()
			_, _ = io.WriteString(in, command+"\n") // after an error, there is no reply
			return checkReply(lines.ReadString('\n'))
		}, nil
	}
}

// checkReply returns an error if the reply contains this word. No value does.
func checkReply(reply string, err error) (string, error) {
	if err == nil && strings.Contains(reply, "error") {
		err = errors.New(strings.TrimSpace(reply))
	}
	return reply, err
}

func goRedis(port, password string, ca *tlstest.Authority) (run, error) {
	c := redis.NewClient(&redis.Options{
		Addr: "127.0.0.1:" + port, Password: password, TLSConfig: trust(ca),
		ClientSideCacheConfig: &redis.ClientSideCacheConfig{MaxStaleness: 10 * time.Minute},
	})
	return func(command string) (string, error) {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		name, keys, _ := strings.Cut(command, " ")
		switch name {
		case "get":
			return toJSON(c.Get(ctx, keys).Result())
		case "mget":
			return toJSON(c.MGet(ctx, strings.Fields(keys)...).Result())
		default:
			return toJSON(c.Ping(ctx).Result())
		}
	}, nil
}

func connectRueidis(port, password string, ca *tlstest.Authority) (run, error) {
	c, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{"127.0.0.1:" + port}, Password: password, TLSConfig: trust(ca),
	})
	if err != nil {
		return nil, err
	}
	return func(command string) (string, error) {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		name, keys, _ := strings.Cut(command, " ")
		switch name {
		case "get":
			return toJSON(c.DoCache(ctx, c.B().Get().Key(keys).Cache(), 10*time.Minute).ToAny())
		case "mget":
			return toJSON(c.Do(ctx, c.B().Mget().Key(strings.Fields(keys)...).Build()).ToAny())
		default:
			return toJSON(c.Do(ctx, c.B().Ping().Build()).ToAny())
		}
	}, nil
}

func toJSON[T any](reply T, err error) (string, error) {
	if errors.Is(err, redis.Nil) || rueidis.IsRedisNil(err) {
		return "null", nil
	}
	if err != nil {
		return "", err
	}
	text, err := json.Marshal(reply)
	return string(text), err
}
