package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"

	tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"
	"github.com/tenantry/tenantry/rpc/client"
)

const (
	pricedOperation = "docs.write"
	price           = 2.5
)

type application struct {
	setup

	database *pgxpool.Pool // prepares each statement once for each connection
	cache    *redis.Client
	library  *client.Client
	resp     *redis.Client // of a node
	http     *http.Client
}

func connect(ctx context.Context, s setup) (*application, error) {
	config, err := pgxpool.ParseConfig(s.Postgres)
	if err != nil {
		return nil, err
	}
	config.MaxConns = 4
	// A ping would add a round trip to some queries.
	config.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false }
	database, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	a := &application{setup: s, database: database}
	switch s.Side {
	case "redis":
		a.cache = redis.NewClient(&redis.Options{Addr: s.Redis, Protocol: 2})
	case "resp":
		a.resp = redis.NewClient(&redis.Options{Addr: s.Redis, Protocol: 2})
	case "http":
		transport := &http.Transport{MaxIdleConnsPerHost: 64}
		a.http = &http.Client{Transport: transport, Timeout: 5 * time.Second}
	case "library", "authorize":
		near := client.NearCache{Tenants: []string{"*"}, Bytes: s.NearBytes}
		a.library, err = client.New(client.Config{Nodes: s.Nodes, Route: true, NearCache: near})
	}
	return a, err
}

func (a *application) localDecisions() uint64 {
	if a.library == nil {
		return 0
	}
	return a.library.Stats().LocalDecisions
}

func (a *application) decide(ctx context.Context, r request) (bool, error) {
	if r.Operation == "" {
		return false, nil
	}
	switch a.Side {
	case "query":
		return a.decideByQuery(ctx, r)
	case "redis":
		return a.decideByRedis(ctx, r)
	case "resp":
		return a.decideByRESP(ctx, r)
	case "http":
		return a.decideByHTTP(ctx, r)
	case "library":
		return a.library.Allowed(ctx, r.Tenant, r.Operation, r.User)
	}
	return false, nil
}

func (a *application) authorize(ctx context.Context, r request) (allowed, isLocal bool, _ error) {
	d, err := a.library.Authorize(ctx, r.Tenant, r.Operation, r.User)
	return d.Allowed, d.Freshness.GetSource() == tenantryv1.Freshness_NEAR, err
}

func (a *application) decideByQuery(ctx context.Context, r request) (bool, error) {
	var roles, features []string
	var credits float64
	row := a.database.QueryRow(ctx, a.Statements["decide"], r.Tenant, r.User)
	err := row.Scan(&roles, &features, &credits)
	if errors.Is(err, pgx.ErrNoRows) {
		return false, nil
	}
	return allows(r.Operation, roles, features, credits), err
}

func (a *application) decideByRESP(ctx context.Context, r request) (bool, error) {
	pairs, err := a.resp.Do(ctx, "TENANTRY.AUTHORIZE", r.Tenant, r.Operation, r.User).Slice()
	if err != nil {
		return false, err
	}
	return pairs[1] == int64(1), nil // the first pair is "allowed"
}

func (a *application) decideByHTTP(ctx context.Context, r request) (bool, error) {
	url := a.Nodes[0] + "/api/authorize/" + r.Operation + "?userId=" + r.User
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false, err
	}
	req.Header.Set("X-Tenant-Id", r.Tenant)
	res, err := a.http.Do(req)
	if err != nil {
		return false, err
	}
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return false, err
	}
	if res.StatusCode != http.StatusOK {
		return false, fmt.Errorf("%s: %s", res.Status, body)
	}
	var decision struct{ Allowed bool }
	err = json.Unmarshal(body, &decision)
	return decision.Allowed, err
}

// decideByRedis takes one round trip if all keys exist. A free operation reads no balance.
func (a *application) decideByRedis(ctx context.Context, r request) (bool, error) {
	keys := []string{"roles:" + r.Tenant + ":" + r.User, "features:" + r.Tenant}
	if r.Operation == pricedOperation {
		keys = append(keys, "credits:"+r.Tenant)
	}
	cached, err := a.cache.MGet(ctx, keys...).Result()
	if err != nil {
		return false, err
	}
	values := [3]string{2: "0"}
	for i, key := range keys {
		value, isHit := cached[i].(string)
		if !isHit {
			if value, err = a.fill(ctx, key); err != nil {
				return false, err
			}
		}
		values[i] = value
	}
	roles := strings.Split(values[0], ",")
	features := strings.Split(values[1], ",")
	credits, err := strconv.ParseFloat(values[2], 64)
	return allows(r.Operation, roles, features, credits), err
}

// fill copies a value into Redis. Its key names a statement and the arguments.
func (a *application) fill(ctx context.Context, key string) (string, error) {
	parts := strings.Split(key, ":")
	var args []any
	for _, part := range parts[1:] {
		args = append(args, part)
	}
	var value string
	err := a.database.QueryRow(ctx, a.Statements[parts[0]], args...).Scan(&value)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return "", err
	}
	return value, a.cache.Set(ctx, key, value, time.Hour).Err()
}

func (a *application) write(ctx context.Context, r request) (err error) {
	switch r.Write {
	case "seen": // Redis does not hold this column, so it needs no DEL
		_, err = a.database.Exec(ctx, a.Statements["seen"], r.Tenant, r.User)
	case "visit":
		_, err = a.database.Exec(ctx, a.Statements["visit"], r.Tenant)
	case "debit":
		_, err = a.database.Exec(ctx, a.Statements["debit"], r.Tenant)
		if err == nil && a.cache != nil {
			err = a.cache.Del(ctx, "credits:"+r.Tenant).Err()
		}
	}
	return err
}

// allows has the roles and the price of docs/postgres.md.
func allows(operation string, roles, features []string, credits float64) bool {
	covers := func(permission string) bool {
		prefix, isPattern := strings.CutSuffix(permission, "*")
		return permission == operation || (isPattern && strings.HasPrefix(operation, prefix))
	}
	permits := func(role string) bool {
		if role == "editor" {
			return covers("docs.*") && !covers("docs.delete")
		}
		return role == "owner" || (role == "member" && covers("docs.read"))
	}
	canPay := operation != pricedOperation || credits >= price
	return canPay && slices.ContainsFunc(roles, permits) && slices.ContainsFunc(features, covers)
}
