package subscriber

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cache/realtime/realtimetest"
)

func TestSleepEndsTheDelayOfAnAddressCheck(t *testing.T) {
	conn := &redisConn{cfg: Config{Heartbeat: time.Second, DialInterval: time.Minute}}
	link := &endpointLink{redisLink: &redisLink{redisPubSub: &redisPubSub{redisConn: conn}}}
	now := time.Now()
	link.checked.Store(&now)
	if !link.provesUntil().After(now) {
		t.Fatal("the check allows no delay")
	}
	link.checked.Store(new(realtimetest.BeforeSleep(now, time.Hour)))
	if link.provesUntil().After(now) {
		t.Error("a check from before the sleep vouches for later beats")
	}
}
