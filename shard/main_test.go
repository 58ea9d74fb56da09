package shard_test

import (
	"testing"

	"github.com/tenantry/tenantry/shard"
	"github.com/tenantry/tenantry/shard/shardtest"
)

// TestMain serves the tests inside of package shard, which cannot import shardtest.
func TestMain(m *testing.M) {
	shard.NewWithDefaults = shardtest.New
	m.Run()
}
