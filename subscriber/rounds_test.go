package subscriber

import (
	"testing"
	"time"
)

func TestRowsAreEventsWithoutADatabase(t *testing.T) {
	bubble(t, Config{Connections: 2}, func(t *testing.T, b *fakeBus, s *Subscriber, r *recorder) {
		s.Replace(namedKinds{topics: []string{RowsTopic}}, func() {})
		s.Follow("a")
		time.Sleep(1250 * time.Millisecond) // between two heartbeats
		r.take()
		b.send("crm:a:"+RowsTopic, "rows")
		r.expect(t, "refused a ~rows malformed")
	})
}
