package postgres_test

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

// unevenTenants has one tenant of 20,000 seats. smallTenants adds ten of five.
const (
	unevenTenants = `drop table if exists teams, users, seats, ranks;
		create table teams as select id, id::text as slug from generate_series(1, 11) as id;
		create table users as select id, 'active' as status from generate_series(1, 20050) as id;
		create table seats as select id, 1 as org, id as user_id from generate_series(1, 20000) as id;
		create table ranks as select org, id as seat from seats;
		alter table teams add primary key (id), add unique (slug);
		alter table users add primary key (id);
		alter table seats add primary key (id), add unique (org, user_id);
		create index on seats (user_id);
		create index on ranks (seat); create index on ranks (org);`
	smallTenants = `insert into seats select i, 2 + i % 10, i from generate_series(20001, 20050) as i;
		insert into ranks select org, id from seats where org > 1;`
	analyzeTenants = "create index on users (status); analyze teams, users, seats, ranks;"

	seatsOfUsers = "select s.org as tenant, u.id as key, status from seats s " +
		"join users u on u.id = user_id"
	seatsBySlug = "select slug as tenant, u.id as key, status from seats s " +
		"join users u on u.id = user_id join teams t on t.id = org"
)

var loggedScan = regexp.MustCompile(` on (?:users|seats|ranks) ` +
	`.*actual rows=([\d.]+) loops=(\d+)\)` +
	`(?:\n.*(?:Cond|Filter): \D.*)*(?:\n.*Removed by Filter: (\d+))?`)

// rowsRead returns the rows that the server reads for a function, from the log of auto_explain.
func (h *host) rowsRead(f func()) (rows float64) {
	before := len(h.Server.Log())
	f()
	for _, scan := range loggedScan.FindAllStringSubmatch(h.Server.Log()[before:], -1) {
		kept, _ := strconv.ParseFloat(scan[1], 64)
		loops, _ := strconv.ParseFloat(scan[2], 64)
		removed, _ := strconv.ParseFloat(scan[3], 64)
		rows += (kept + removed) * loops
	}
	return rows
}

func TestSmallTenantsBesideALargeOne(t *testing.T) {
	t.Parallel()
	h := newHost(t, "", "autovacuum=off", "session_preload_libraries=auto_explain",
		"auto_explain.log_min_duration=0", "auto_explain.log_analyze=on", "auto_explain.log_timing=off")
	urls := []string{h.Server.URL("node", "postgres"), h.Server.Pooler(t, "node")}
	for statistics, sql := range map[string]string{
		"current": smallTenants + analyzeTenants,
		"old":     analyzeTenants + smallTenants,
		"no":      smallTenants,
	} {
		h.Exec(unevenTenants + sql)
		h.DB = &postgres.Database{Pool: h.DB.Pool, MaxBytes: 1 << 20} // it keeps plans for a minute
		for _, query := range []string{
			seatsOfUsers,
			seatsOfUsers + " where status = 'active'",
			seatsOfUsers + " where lower(status) = 'active'",
			seatsOfUsers + " left join ranks on seat = s.id group by 1, 2",
			seatsOfUsers + " join (select distinct * from ranks) r on r.org = s.org and seat = s.id",
			seatsBySlug,
			"select org as tenant, id as key, exists (select from ranks where seat = id) from seats",
			"select distinct on (org, id) org as tenant, id as key from seats order by org, id",
		} {
			if query == seatsBySlug && statistics == "old" { // no statement has a good plan
				got := h.ScanFindings(query, "")
				if !hosttest.Matches(got, "note: a read scans…run analyze…") {
					t.Errorf("the check finds %q", got)
				}
				continue
			}
			for _, url := range urls {
				d := &postgres.Database{Pool: hosttest.Open(t, url), MaxBytes: 1 << 20}
				r := newReader(t, d, hosttest.Kind(t, query, "", ""), time.Minute)
				rows := h.rowsRead(func() {
					for i := range untilGeneric {
						tenant := fmt.Sprint(2 + i)
						key := fmt.Sprint(20010 + i)
						h.expect(r, tenant, "", "map[…"+key+":{…")
						h.expect(r, tenant, key, "{…")
					}
				})
				if perTenant := rows / untilGeneric; perTenant < 6 || perTenant > 60 {
					t.Errorf("with %s statistics, a tenant costs %.0f rows: %s", statistics, perTenant, query)
				}
				d.Close()
			}
		}
		if got := h.ScanFindings(seatsOfUsers, ""); got != "" {
			t.Errorf("with %s statistics, the check finds %q", statistics, got)
		}

		d := &postgres.Database{Pool: h.DB.Pool, MaxBytes: 1 << 20}
		r := newReader(t, d, hosttest.Kind(t, seatsOfUsers, "", ""), time.Minute)
		var list string
		rows := h.rowsRead(func() { list = r.read(t.Context(), "1", "") })
		if items := strings.Count(list, "active"); items != 20000 || rows > 42000 {
			t.Errorf("with %s statistics, %d items cost %.0f rows", statistics, items, rows)
		}
		if statistics == "current" {
			newBatches(t, d, seatsOfUsers, "").expectDone(2, "2", "1", "3")
		}
	}
}
