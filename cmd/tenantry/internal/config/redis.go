package config

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/strictyaml"
	"github.com/tenantry/tenantry/subscriber"
)

// RedisAddress is host:port, or a URL such as rediss://user:password@host:port. Every form of
// printing masks the credentials.
type RedisAddress string

// UnmarshalText implements [encoding.TextUnmarshaler]. Its errors quote no text that may have a
// password.
func (a *RedisAddress) UnmarshalText(text []byte) error {
	given := RedisAddress(strings.TrimSpace(string(text)))
	bus, err := subscriber.Config{Addresses: []string{string(given)}}.WithoutURLs()
	if err != nil {
		return err
	}
	if new(Address).UnmarshalText([]byte(bus.Addresses[0])) != nil {
		return errors.New("is not an address; write host:port, such as 127.0.0.1:6379, or a URL such " +
			"as rediss://user:password@host:6380")
	}
	*a = given
	return nil
}

// hostPort returns the address without the other parts of a URL.
func (a RedisAddress) hostPort() Address {
	bus, _ := subscriber.Config{Addresses: []string{string(a)}}.WithoutURLs()
	return Address(bus.Addresses[0])
}

// String implements [fmt.Stringer].
func (a RedisAddress) String() string {
	u, err := url.Parse(string(a))
	if err != nil || u.User == nil {
		return string(a)
	}
	return u.Scheme + "://" + masked + "@" + u.Host
}

// GoString implements [fmt.GoStringer].
func (a RedisAddress) GoString() string { return strconv.Quote(a.String()) }

// MarshalText implements [encoding.TextMarshaler].
func (a RedisAddress) MarshalText() ([]byte, error) { return []byte(a.String()), nil }

// Bus returns the settings of this section, with addresses that are safe to print. Their TLS is
// only set by a rediss:// URL, and lacks the files of redis.tls.
func (r *Redis) Bus() (subscriber.Config, error) {
	addresses := make([]string, len(r.Addresses))
	for i, a := range r.Addresses {
		addresses[i] = string(a)
	}
	return subscriber.Config{
		Mode: subscriber.Mode(r.Mode), Addresses: addresses, MasterName: r.MasterName, Sharded: r.Sharded,
		Username: r.Username, Password: r.Password.Reveal(), PasswordFile: string(r.PasswordFile),
		SentinelUsername: r.SentinelUsername, SentinelPassword: r.SentinelPassword.Reveal(),
		SentinelPasswordFile: string(r.SentinelPasswordFile),
		Namespace:            r.Namespace, Heartbeat: r.Heartbeat, Connections: r.Connections,
		AllowReplica: r.Replica == "allow",
	}.WithoutURLs()
}

// derive sets the keys that follow from others.
func (r *Redis) derive(report *strictyaml.Report) {
	if r.Sharded && !report.Given("redis.connections") {
		r.Connections = subscriber.ShardedConnections
	}
	if bus, _ := r.Bus(); bus.TLS != nil {
		r.TLS.Enabled = true
	}
}

// Warnings returns the settings of a valid section that have no effect.
func (r *Redis) Warnings() (all []string) {
	if n := len(r.Addresses); n > 1 && r.Mode == "standalone" {
		all = append(all, fmt.Sprintf("redis.addresses has %d servers, but mode standalone uses only "+
			"the first; remove the others, or set redis.mode", n))
	}
	if r.Replica == "allow" && r.Mode != "standalone" {
		all = append(all, "redis.replica has no effect in mode "+r.Mode+"; remove it")
	}
	bus, _ := r.Bus()
	if bus.Password != r.Password.Reveal() && (r.Password != "" || r.PasswordFile != "") {
		all = append(all, "the password in redis.addresses replaces redis.password and "+
			"redis.password_file; remove one")
	}
	return all
}

func (k checker) redis(r *Redis) {
	if len(r.Addresses) == 0 {
		k.add("redis.addresses", "is empty; write at least one, such as 127.0.0.1:6379")
	}
	for i, a := range r.Addresses {
		k.reachable(strictyaml.Index("redis.addresses", i), a.hostPort())
	}
	_, err := r.Bus()
	k.valid("redis.addresses", err)
	parts := strings.Split(r.Namespace, ":")
	if slices.ContainsFunc(parts, func(s string) bool { return !isName(s) }) {
		k.add("redis.namespace", invalidName+", or join such names with ':'", r.Namespace)
	}
	for key, name := range map[string]string{
		"redis.username": r.Username, "redis.sentinel_username": r.SentinelUsername,
		"redis.master_name": r.MasterName,
	} {
		if strings.ContainsFunc(name, isInvisible) {
			k.add(key, "%.70q has white space or an invisible character; remove it", name)
		}
	}
	k.secret("redis.password", r.Password, r.PasswordFile, nil)
	k.secret("redis.sentinel_password", r.SentinelPassword, r.SentinelPasswordFile, nil)
	k.redisMode(r)
}

// redisMode rejects the keys of other modes.
func (k checker) redisMode(r *Redis) {
	if r.Sharded && r.Mode != "cluster" {
		k.conflict("redis.sharded", "redis.mode", "needs a Redis Cluster; set redis.mode to cluster")
	}
	if r.Mode == "sentinel" && r.MasterName == "" {
		k.conflict("redis.master_name", "redis.mode",
			"is empty; write the name by which the sentinels know the master, such as mymaster")
	}
	for key, isSet := range map[string]bool{
		"redis.master_name": r.MasterName != "", "redis.sentinel_username": r.SentinelUsername != "",
		"redis.sentinel_password":      r.SentinelPassword != "",
		"redis.sentinel_password_file": r.SentinelPasswordFile != "",
	} {
		if isSet && r.Mode != "sentinel" {
			k.conflict(key, "redis.mode", "has no effect in mode %s; remove the key, or set redis.mode "+
				"to sentinel", r.Mode)
		}
	}
}
