package dns

import (
	"net"
	"testing"

	"github.com/tenantry/tenantry/cache/dns/dnstest"
)

// expect looks a host up, and dials it.
func expect(t *testing.T, host, want string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	_, lookupErr := LookupHost(t.Context(), host)
	conn, dialErr := Dial(t.Context(), "tcp", net.JoinHostPort(host, port))
	if dialErr == nil {
		conn.Close()
	}
	for _, err := range []error{lookupErr, dialErr} {
		got := "found"
		if IsOutage(err) {
			got = "outage"
		} else if err != nil {
			got = "gone"
		}
		if got != want {
			t.Errorf("%s: %s (%v), want %s", host, got, err, want)
		}
	}
}

func TestOutageOfTheClustersServer(t *testing.T) {
	dnstest.InPod(t, func(pod *dnstest.Pod) {
		expect(t, "service", "found")
		expect(t, "deleted", "gone")
		pod.IsDown.Store(true)
		if _, err := net.DefaultResolver.LookupHost(t.Context(), "service"); IsOutage(err) {
			t.Errorf("Go reports the outage by itself: %v", err)
		}
		expect(t, "service", "outage")
		expect(t, "service.shop.svc.cluster.test.", "outage")
		expect(t, "deleted.example.test.", "gone")
	})
}

func TestBrokenSearchDomainHidesNoName(t *testing.T) {
	dnstest.InPodWithBrokenDomain(t, func(*dnstest.Pod) { expect(t, "service", "found") })
}
