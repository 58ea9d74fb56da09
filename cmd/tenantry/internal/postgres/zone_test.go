package postgres_test

import (
	"testing"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/hosttest"
)

func TestZoneOfReads(t *testing.T) {
	h := newHost(t, `create domain moment as timestamp(3);
		alter table members add zoned timestamptz, add "Plain" timestamp, add wrapped moment;
		alter role node set timezone = 'Asia/Tokyo'`)
	h.DB.SetZone("America/Lima")
	const query = "select org as tenant, id as key, current_setting('timezone') as zone from members"
	for _, tt := range [][2]string{
		{`members: {times: [zoned, '"Plain"']}`, "UTC"},
		{"public.members: {times: [wrapped]}", "UTC"},
		{"members: {times: [zoned]}", "Asia/Tokyo"},
		{"members: {}", "Asia/Tokyo"},
		{"members: {times: [zoned + 24 hours]}", "Asia/Tokyo"},
		{"members: {times: [zoned + 1 day]}", "America/Lima"},
		{"members: {times: [each day]}", "America/Lima"},
		{"members: {times: [each day, wrapped + 1 day]}", "UTC"},
	} {
		r := newReader(t, h.DB, hosttest.Kind(t, query, tt[0], ""), time.Minute)
		h.expect(r, "1", "3", `{"zone":"`+tt[1]+`"}`)
	}
}
